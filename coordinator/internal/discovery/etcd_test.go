package discovery

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestALongOutageOfEtcdDoesNotDelayReconnecting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var attempts atomic.Int64
		registry := &etcd{at: Target{Hosts: "registry:2379"}, dial: func(context.Context, string) (net.Conn, error) {
			attempts.Add(1)
			return nil, errors.New("connection refused")
		}}
		if err := registry.connect(); err != nil {
			t.Fatal(err)
		}
		registry.client.ActiveConnection().Connect()
		time.Sleep(10 * time.Minute)
		attempts.Store(0)
		time.Sleep(time.Minute)
		if n := attempts.Load(); n < 50 || n > 75 {
			t.Errorf("%d attempts to connect in the outage's eleventh minute, want about 60", n)
		}
		if err := registry.client.Close(); err != nil {
			t.Error(err)
		}
	})
}
