package replicated_test

import (
	"context"
	"net"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/participants/branch/rawgrpc"
	"github.com/lockstep-tx/lockstep/participants/replicated"
)

func (s *site) dialGRPC() *grpc.ClientConn {
	listener, server := bufconn.Listen(1<<16), s.p.GRPCServer()
	served := make(chan error, 1)
	go func() { served <- server.Serve(listener) }()
	conn, err := grpc.NewClient("passthrough:///participant", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return listener.DialContext(ctx) }),
		grpc.WithDefaultCallOptions(grpc.ForceCodecV2(rawgrpc.Codec{})))
	must(s.t, err)
	s.t.Cleanup(func() {
		must(s.t, conn.Close())
		server.Stop()
		must(s.t, <-served)
	})
	return conn
}

func TestARepeatedTryOverGRPCIsComparedWithItsHold(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, east, _ *site) {
		must(t, serveUpgrades(east, 600)("try", "silver", 0))
		conn, call := east.dialGRPC(), east.identity("g", "try")
		ctx := metadata.AppendToOutgoingContext(t.Context(), "dtm-trans_type", call.TransType, "dtm-gid", call.Gid, "dtm-branch_id", call.BranchID, "dtm-op", call.Op)
		for name, repeat := range map[string]struct {
			payload []byte
			want    codes.Code
		}{
			"the same payload":       {upgradeOf(600, "silver", 0), codes.OK},
			"the same reservation":   {upgradeOf(600, "gold", 0), codes.OK},
			"another amount":         {upgradeOf(5000, "silver", 0), codes.InvalidArgument},
			"another reservation":    {upgradeOf(600, "silver", 900), codes.InvalidArgument},
			"one that Check refuses": {upgradeOf(600, closedTier, 0), codes.InvalidArgument},
		} {
			if err := conn.Invoke(ctx, "/upgrade/Try", &repeat.payload, new([]byte)); status.Code(err) != repeat.want {
				t.Errorf("%s: got %v, want %v", name, err, repeat.want)
			}
		}
	})
}

// The payload is a message that has no form in protobuf's JSON.
func TestARepeatedProtobufTryIsComparedWithItsHold(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, east, _ *site) {
		asRequest := func(amount *timestamppb.Timestamp) request { return request{User: ann, Amount: amount.GetSeconds()} }
		replicated.Handle(east.accounts, "charge", replicated.Branch[credits, *timestamppb.Timestamp]{
			Effect:  func(amount *timestamppb.Timestamp) branch.Held { return spend.Effect(asRequest(amount)) },
			Check:   func(c credits, amount *timestamppb.Timestamp) error { return spend.Check(c, asRequest(amount)) },
			Try:     func(c *credits, amount *timestamppb.Timestamp) { spend.Try(c, asRequest(amount)) },
			Confirm: func(c *credits, amount *timestamppb.Timestamp) { spend.Confirm(c, asRequest(amount)) },
			Cancel:  func(c *credits, amount *timestamppb.Timestamp) { spend.Cancel(c, asRequest(amount)) },
		})
		conn, call := east.dialGRPC(), east.identity("g", "try")
		ctx := metadata.AppendToOutgoingContext(t.Context(), "dtm-trans_type", call.TransType, "dtm-gid", call.Gid, "dtm-branch_id", call.BranchID, "dtm-op", call.Op)
		for i, try := range []struct {
			amount int64
			want   codes.Code
		}{{600, codes.OK}, {600, codes.OK}, {300, codes.InvalidArgument}} {
			payload, err := proto.Marshal(&timestamppb.Timestamp{Seconds: try.amount, Nanos: -1})
			must(t, err)
			if err := conn.Invoke(ctx, "/charge/Try", &payload, new([]byte)); status.Code(err) != try.want {
				t.Errorf("try %d: got %v, want %v", i+1, err, try.want)
			}
		}
		if got, _, err := east.accounts.Read(t.Context(), ann); err != nil || got != (credits{Free: 400, Held: 600}) {
			t.Errorf("got %+v, %v; want one hold of 600", got, err)
		}
	})
}
