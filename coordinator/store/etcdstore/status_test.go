package etcdstore

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/peer"
)

type statusServer struct {
	pb.UnimplementedMaintenanceServer
	broken atomic.Bool
}

// Status returns the client's address as the version.
func (s *statusServer) Status(ctx context.Context, _ *pb.StatusRequest) (*pb.StatusResponse, error) {
	if s.broken.Load() {
		return nil, errors.New("broken")
	}
	client, _ := peer.FromContext(ctx)
	return &pb.StatusResponse{Version: client.Addr.String()}, nil
}

func TestStatusReusesItsConnectionUntilAnError(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server, member, endpoint := grpc.NewServer(), &statusServer{}, listener.Addr().String()
	pb.RegisterMaintenanceServer(server, member)
	served := make(chan error)
	go func() { served <- server.Serve(listener) }()
	cli, err := clientv3.New(clientv3.Config{Endpoints: []string{endpoint}})
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		server.Stop()
		if err := errors.Join(<-served, cli.Close()); err != nil {
			t.Error(err)
		}
	}()
	members := newMemberConnections(cli)
	connection := func() string {
		status, err := members.Status(t.Context(), endpoint)
		if err != nil {
			t.Fatal(err)
		}
		return status.Version
	}
	first := connection()
	if second := connection(); second != first {
		t.Errorf("the calls came from %s and %s", first, second)
	}
	member.broken.Store(true)
	if _, err := members.Status(t.Context(), endpoint); err == nil {
		t.Error("the member's error was lost")
	}
	member.broken.Store(false)
	if connection() == first {
		t.Error("the connection was kept after an error")
	}
}
