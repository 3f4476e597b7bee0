package arbiter_test

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"github.com/lockstep-tx/lockstep/coordinator/store/etcdstore"
)

// fakeMember answers reads, writes and the creation of a watch.
type fakeMember struct {
	pb.UnimplementedKVServer
	pb.UnimplementedWatchServer
	net.Listener
	frozen, leaderless         atomic.Bool
	accepted, writes, refusals atomic.Int64
	watched                    chan<- *fakeMember
}

func (m *fakeMember) Accept() (net.Conn, error) {
	conn, err := m.Listener.Accept()
	m.accepted.Add(1)
	return freezableConn{conn, &m.frozen}, err
}

func (*fakeMember) Range(context.Context, *pb.RangeRequest) (*pb.RangeResponse, error) {
	return &pb.RangeResponse{}, nil
}

func (m *fakeMember) Put(context.Context, *pb.PutRequest) (*pb.PutResponse, error) {
	if m.leaderless.Load() {
		m.refusals.Add(1)
		return nil, rpctypes.ErrGRPCNoLeader
	}
	m.writes.Add(1)
	return &pb.PutResponse{}, nil
}

func (m *fakeMember) Watch(stream pb.Watch_WatchServer) error {
	for {
		if _, err := stream.Recv(); err != nil {
			return err
		}
		m.watched <- m
		if err := stream.Send(&pb.WatchResponse{Header: &pb.ResponseHeader{}, Created: true}); err != nil {
			return err
		}
	}
}

type freezableConn struct {
	net.Conn
	frozen *atomic.Bool
}

func (c freezableConn) Write(b []byte) (int, error) {
	for c.frozen.Load() {
		time.Sleep(10 * time.Millisecond)
	}
	return c.Conn.Write(b)
}

type fakeCluster struct {
	t       *testing.T
	client  *clientv3.Client
	members []*fakeMember
	watched chan *fakeMember
}

func newFakeCluster(t *testing.T) *fakeCluster {
	c := &fakeCluster{t: t, watched: make(chan *fakeMember, 100)}
	cluster := etcdstore.Cluster{RequireLeader: true}
	for range 3 {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		c.must(err)
		m, server, ended := &fakeMember{Listener: listener, watched: c.watched}, grpc.NewServer(), make(chan error, 1)
		pb.RegisterKVServer(server, m)
		pb.RegisterWatchServer(server, m)
		go func() { ended <- server.Serve(m) }()
		t.Cleanup(func() {
			m.frozen.Store(false)
			server.Stop()
			c.must(<-ended)
		})
		c.members, cluster.Endpoints = append(c.members, m), append(cluster.Endpoints, listener.Addr().String())
	}
	var err error
	c.client, err = etcdstore.Connect(t.Context(), cluster)
	c.must(err)
	t.Cleanup(func() { c.must(c.client.Close()) })
	c.useAll()
	return c
}

func (c *fakeCluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *fakeCluster) write() error {
	ctx, cancel := context.WithTimeout(c.t.Context(), 2*time.Second)
	defer cancel()
	_, err := c.client.Put(ctx, "key", "value")
	return err
}

// useAll writes until each member has taken a write.
func (c *fakeCluster) useAll() {
	for _, m := range c.members {
		for before := m.writes.Load(); m.writes.Load() == before; {
			c.must(c.write())
		}
	}
}

func TestRequestsAndWatchesLeaveAFrozenMember(t *testing.T) {
	t.Parallel()
	c := newFakeCluster(t)
	c.client.Watch(t.Context(), "key")
	silent := <-c.watched
	silent.frozen.Store(true)
	failures := 0
	for range 9 {
		if c.write() != nil {
			failures++
		}
	}
	if failures != 1 {
		t.Errorf("%d writes have failed, want 1", failures)
	}
	select {
	case <-c.watched:
	case <-time.After(2 * time.Second):
		t.Error("the watch has stayed with the frozen member")
	}
	silent.frozen.Store(false)
	c.useAll()
}

func TestNoMemberIsDroppedWhileAllAreSlow(t *testing.T) {
	t.Parallel()
	c := newFakeCluster(t)
	for _, m := range c.members {
		m.frozen.Store(true)
	}
	if err := c.write(); !errors.Is(err, context.DeadlineExceeded) {
		t.Fatal("the write has not kept its connection:", err)
	}
	for i, m := range c.members {
		if n := m.accepted.Load(); n != 1 {
			t.Errorf("member %d has had %d connections", i, n)
		}
	}
}

func TestAWriteSkipsAMemberWithoutALeader(t *testing.T) {
	t.Parallel()
	c := newFakeCluster(t)
	c.members[0].leaderless.Store(true)
	const writes = 100
	for range writes {
		c.must(c.write())
	}
	if n := c.members[0].refusals.Load(); n >= writes/4 {
		t.Errorf("the member has kept its turn, and has refused %d writes", n)
	}
}
