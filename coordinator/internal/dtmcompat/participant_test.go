//go:build servers

package dtmcompat

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/lockstep-tx/lockstep/participants/branch/rawgrpc"
)

// reply is what the participant answers. The zero value is a success.
type reply struct {
	informational, status int
	header                http.Header
	body                  string
	code                  codes.Code
}

// participant records calls over HTTP and gRPC. It gives the scripted replies in order, and then succeeds.
type participant struct {
	t *testing.T
	// addresses replaces the placeholders $HTTP, $OTHER and $GRPC.
	addresses *strings.Replacer

	mu      sync.Mutex
	replies []reply
	calls   []string
}

func newParticipant(t *testing.T) *participant {
	p := &participant{t: t}
	first, other := httptest.NewServer(p), httptest.NewServer(p)
	t.Cleanup(first.Close)
	t.Cleanup(other.Close)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	server := grpc.NewServer(grpc.ForceServerCodecV2(rawgrpc.Codec{}), grpc.UnknownServiceHandler(p.serveGRPC))
	served := make(chan error, 1)
	go func() { served <- server.Serve(l) }()
	t.Cleanup(func() { server.Stop(); must(t, <-served) })
	p.addresses = strings.NewReplacer("$HTTP", first.Listener.Addr().String(), "$GRPC", l.Addr().String(),
		"$OTHER", strings.Replace(other.Listener.Addr().String(), "127.0.0.1", "localhost", 1))
	return p
}

// script sets the next replies and returns the calls so far.
func (p *participant) script(replies ...reply) (calls []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	calls, p.calls, p.replies = p.calls, nil, replies
	return calls
}

// record leaves out what difference 20 of dtm-differences.md describes.
func (p *participant) record(target string, header map[string][]string, body []byte) (next reply) {
	maps.DeleteFunc(header, func(name string, values []string) bool {
		name = strings.ToLower(name)
		if name == "user-agent" && values[0] != "custom" {
			values[0] = "default"
		}
		values[0] = strings.Replace(values[0], "grpc+dtm_raw", "grpc+proto", 1)
		return strings.HasPrefix(name, "lockstep-") || name == "referer" || name == "grpc-accept-encoding"
	})
	p.mu.Lock()
	defer p.mu.Unlock()
	p.calls = append(p.calls, fmt.Sprintf("%s %q %.200q %x", target, header, body, sha256.Sum256(body)))
	if len(p.replies) > 0 {
		next, p.replies = p.replies[0], p.replies[1:]
	}
	return next
}

func (p *participant) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if rpc := (map[string]json.RawMessage{}); err == nil && json.Unmarshal(body, &rpc) == nil && rpc["jsonrpc"] != nil {
		delete(rpc, "id")
		r.Header.Del("Content-Length")
		body, err = json.Marshal(rpc)
	}
	if err != nil {
		p.t.Error(err)
	}
	next := p.record(r.Method+" "+r.Host+r.RequestURI, r.Header, body)
	if next.informational != 0 {
		w.WriteHeader(next.informational)
	}
	for name, values := range next.header {
		w.Header().Set(name, p.addresses.Replace(values[0]))
	}
	if next.status == 0 {
		next.status, next.body = http.StatusOK, `{"result":null}`
	}
	w.WriteHeader(next.status)
	if _, err := io.WriteString(w, next.body); err != nil {
		p.t.Logf("status %d: %v", next.status, err)
	}
}

func (p *participant) serveGRPC(_ any, stream grpc.ServerStream) error {
	var body []byte
	if err := stream.RecvMsg(&body); err != nil {
		return err
	}
	method, _ := grpc.MethodFromServerStream(stream)
	header, _ := metadata.FromIncomingContext(stream.Context())
	next := p.record(method, header, body)
	if next.code != codes.OK {
		return status.Error(next.code, next.body)
	}
	body = []byte(next.body)
	return stream.SendMsg(&body)
}
