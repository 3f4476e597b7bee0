package client

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/test/bufconn"
)

// freezingConn discards what is written to it once it is frozen, like a proxy in front of a frozen server.
type freezingConn struct {
	net.Conn
	isFrozen *atomic.Bool
}

func (c freezingConn) Write(data []byte) (int, error) {
	if c.isFrozen.Load() {
		return len(data), nil
	}
	return c.Conn.Write(data)
}

func TestACallOutlastsASlowCoordinatorButNotAFrozenOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		releasedPolicy := keepalive.EnforcementPolicy{MinTime: 5 * time.Second, PermitWithoutStream: true}
		server := grpc.NewServer(grpc.KeepaliveEnforcementPolicy(releasedPolicy), grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error {
			<-stream.Context().Done()
			return stream.Context().Err()
		}))
		listener := bufconn.Listen(1 << 16)
		go func() {
			if err := server.Serve(listener); err != nil {
				t.Error(err)
			}
		}()
		defer server.Stop()
		var isFrozen atomic.Bool
		c, err := Dial("passthrough:///coordinator", WithDialOptions(grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			conn, err := listener.DialContext(ctx)
			return freezingConn{conn, &isFrozen}, err
		})))
		if err != nil {
			t.Fatal(err)
		}
		const slowFor = 10 * time.Minute
		time.AfterFunc(slowFor, func() { isFrozen.Store(true) })
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		began := time.Now()
		_, err = c.Get(ctx, "order")
		if sinceFreeze := time.Since(began) - slowFor; !Retryable(err) || sinceFreeze < 0 || sinceFreeze > 15*time.Second {
			t.Errorf("the call ended %v after the freeze, with %v", sinceFreeze, err)
		}
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	})
}
