package invoke

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/internal/discovery"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/participants/branch/batchpb"
	"github.com/lockstep-tx/lockstep/participants/branch/rawgrpc"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/storecheck"
)

func (v *Invoker) newConn(t discovery.Target) (*grpc.ClientConn, error) {
	creds := insecure.NewCredentials()
	if t.TLS {
		creds = credentials.NewTLS(v.cfg.TLS)
	}
	options := []grpc.DialOption{
		grpc.WithTransportCredentials(creds),
		grpc.WithDefaultCallOptions(grpc.ForceCodecV2(rawgrpc.Codec{}), grpc.MaxCallRecvMsgSize(answerBytesMax)),
		grpc.WithDisableServiceConfig(),
		// gRPC's own pauses grow to two minutes; a participant that is back must not wait for them.
		grpc.WithConnectParams(grpc.ConnectParams{MinConnectTimeout: 3 * time.Second, Backoff: backoff.Config{
			BaseDelay: 100 * time.Millisecond, Multiplier: 1.6, Jitter: 0.2, MaxDelay: 2 * time.Second,
		}}),
	}
	if t.Kind != discovery.DNS || t.Balanced {
		options = append(options, grpc.WithDefaultServiceConfig(`{"loadBalancingConfig":[{"round_robin":{}}]}`))
	}
	if t.Kind != discovery.DNS {
		builder := v.targets.Builder(t)
		return grpc.NewClient(builder.Scheme()+":///service", append(options, grpc.WithResolvers(builder), grpc.WithContextDialer(v.targets.Dial))...)
	}
	return grpc.NewClient("dns:///"+t.Hosts, append(options, grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) {
		return v.dial(ctx, "tcp", addr, t.Hosts)
	}))...)
}

// grpcsScheme begins the address of a gRPC server that is called over TLS.
const grpcsScheme = "grpcs://"

// invokeGRPC calls the server of an address. An empty method stands for the address's own.
func (v *Invoker) invokeGRPC(ctx context.Context, address, method string, in []byte, options ...grpc.CallOption) (out []byte, header metadata.MD, err error) {
	target, own, err := discovery.Parse(address)
	if err != nil {
		return nil, nil, unreachableError{err}
	}
	if err := v.passGate(ctx, address, nil); err != nil {
		return nil, nil, err
	}
	var server peer.Peer
	err = v.grpc.use(ctx, target, func(conn *grpc.ClientConn) error {
		return conn.Invoke(ctx, cmp.Or(method, own), &in, &out, append(options, grpc.Header(&header), grpc.Peer(&server))...)
	})
	if err != nil && server.Addr == nil {
		_, why := judgeGRPC(err)
		err = unreachableError{errors.New(why)}
	}
	return out, header, err
}

// identityKeys are the metadata keys that name a call.
var identityKeys = []string{"dtm-gid", "dtm-trans_type", "dtm-branch_id", "dtm-op", "dtm-dtm"}

func (v *Invoker) callGRPC(ctx context.Context, c *engine.Call, res *engine.CallResult) error {
	kv := make([]string, 0, 24)
	for k, val := range c.Headers {
		// A client's header never takes the place of what names the call.
		if k = strings.ToLower(k); !slices.Contains(identityKeys, k) && !strings.HasPrefix(k, "lockstep-") {
			kv = append(kv, k, val)
		}
	}
	if key := idempotencyKey(c); key != "" {
		kv = append(kv, strings.ToLower(headerIdempotencyKey), key)
	}
	kv = append(kv, "dtm-gid", string(c.Gid), "dtm-trans_type", c.Mode.String(), "dtm-branch_id", string(c.Branch), "dtm-op", c.OpWord, "dtm-dtm", "")
	fence(c, func(k, val string) { kv = append(kv, strings.ToLower(k), val) })
	for _, r := range c.Results {
		kv = append(kv, "lockstep-result-"+strings.ToLower(string(r.Branch))+"-bin", string(r.Body))
	}
	in := c.Payload
	if c.Op == txn.OpCallback {
		// A workflow's callback is a message of its own: WorkflowData{bytes Data = 1}.
		in = workflowData(c.Payload)
	}
	var out []byte
	var header metadata.MD
	var err error
	if unusable := v.cfg.Witness.Send(ctx, func(claim func(*engine.Call) string) ([]string, error) {
		md, trailer := metadata.Pairs(kv...), metadata.MD{}
		if text := claim(c); text != "" {
			md.Set(storecheck.Header, text)
		}
		out, header, err = v.invokeGRPC(metadata.NewOutgoingContext(ctx, md), c.URL, "", in, grpc.Trailer(&trailer))
		return trailer.Get(storecheck.Header), nil // A refusal is an error too, and has an answer.
	}); unusable != nil {
		return unusable
	}
	if isUnreachable(err) {
		return err
	}
	offer := header.Get(batchpb.OfferHeader)
	if len(offer) > 0 {
		v.offered(c, offer[0])
	}
	res.Outcome, res.Text = judgeGRPC(err)
	if cause := header.Get(protocol.CauseHeader); res.Outcome == txn.Refused && len(cause) > 0 {
		res.Report.Cause = cause[0]
	}
	if account := header.Get(protocol.HeldAccountHeader); res.Outcome == txn.Refused && len(account) > 0 {
		res.HeldAccount = account[0]
	}
	res.Rejected = status.Code(err) == codes.InvalidArgument && v.rejects(c, http.StatusBadRequest)
	requireFencing(res, func() string { return "gRPC " + status.Code(err).String() }, func() bool { return len(offer) > 0 })
	if res.Outcome == txn.Done && c.WantResult {
		keep(res, out, v.cfg.ResultBytesMax)
	}
	return nil
}

// workflowData encodes WorkflowData: field 1, bytes.
func workflowData(b []byte) []byte {
	if len(b) == 0 {
		return nil
	}
	out := []byte{0x0a}
	for n := uint64(len(b)); ; n >>= 7 {
		if n < 0x80 {
			out = append(out, byte(n))
			break
		}
		out = append(out, byte(n)|0x80)
	}
	return append(out, b...)
}

// judgeGRPC reads a branch's gRPC status; 409 and 425 are what PHP's client answers.
func judgeGRPC(err error) (txn.Outcome, string) {
	if err == nil {
		return txn.Done, ""
	}
	st := status.Convert(err)
	switch code := st.Code(); {
	case code == codes.FailedPrecondition, uint32(code) == 425, code == codes.Aborted && st.Message() == "ONGOING":
		return txn.Ongoing, st.Message()
	case code == codes.Aborted, uint32(code) == 409:
		return txn.Refused, st.Message()
	case code == codes.OutOfRange:
		return txn.Stale, st.Message()
	case uint32(code) == statusMoved:
		return txn.Deferred, st.Message()
	default:
		return txn.Unknown, fmt.Sprintf("gRPC %s: %s", code, st.Message())
	}
}
