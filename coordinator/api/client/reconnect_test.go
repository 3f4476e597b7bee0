package client

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
)

func TestALongOutageDoesNotDelayReconnecting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var attempts atomic.Int64
		c, err := Dial("passthrough:///coordinator", WithDialOptions(grpc.WithContextDialer(func(context.Context, string) (net.Conn, error) {
			attempts.Add(1)
			return nil, errors.New("connection refused")
		})))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := c.Get(t.Context(), "order"); !Retryable(err) {
			t.Errorf("a call during the outage returned %v", err)
		}
		time.Sleep(10 * time.Minute)
		attempts.Store(0)
		time.Sleep(time.Minute)
		if n := attempts.Load(); n < 50 || n > 75 {
			t.Errorf("%d attempts to connect in the outage's eleventh minute, want about 60", n)
		}
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	})
}
