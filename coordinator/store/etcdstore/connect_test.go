package etcdstore

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
)

func TestALongOutageDoesNotDelayReconnecting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg, err := Cluster{Endpoints: []string{"member:2379"}, RequireLeader: true}.clientConfig()
		if err != nil {
			t.Fatal(err)
		}
		var attempts atomic.Int64
		cfg.DialOptions = append(cfg.DialOptions, grpc.WithContextDialer(func(context.Context, string) (net.Conn, error) {
			attempts.Add(1)
			return nil, errors.New("connection refused")
		}))
		cli, err := clientv3.New(cfg)
		if err != nil {
			t.Fatal(err)
		}
		cli.ActiveConnection().Connect()
		time.Sleep(10 * time.Minute)
		attempts.Store(0)
		time.Sleep(time.Minute)
		if n := attempts.Load(); n < 50 || n > 75 {
			t.Errorf("%d attempts to connect in the outage's eleventh minute, want about 60", n)
		}
		if err := cli.Close(); err != nil {
			t.Error(err)
		}
	})
}
