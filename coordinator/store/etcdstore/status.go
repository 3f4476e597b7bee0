package etcdstore

import (
	"context"
	"errors"
	"sync"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
)

// memberConnections keeps a connection to each member for Status. The client would dial for every call, and the coordinator
// asks every member each second.
type memberConnections struct {
	clientv3.Maintenance
	client *clientv3.Client
	idle   sync.Map // endpoint -> *memberConnection
}

type memberConnection struct {
	conn *grpc.ClientConn
	// keep cancels the closing of conn together with the client.
	keep func() bool
}

func (m memberConnection) close() error {
	if m.keep() {
		return m.conn.Close()
	}
	return nil
}

func newMemberConnections(client *clientv3.Client) *memberConnections {
	return &memberConnections{Maintenance: client.Maintenance, client: client}
}

// Status implements clientv3.Maintenance. It drops a connection after an error, so that a member is seen as soon as it returns.
func (m *memberConnections) Status(ctx context.Context, endpoint string) (*clientv3.StatusResponse, error) {
	member, err := m.take(endpoint)
	if err != nil {
		return nil, err
	}
	status, err := clientv3.NewMaintenanceFromMaintenanceClient(clientv3.RetryMaintenanceClient(m.client, member.conn), m.client).Status(ctx, endpoint)
	if err != nil {
		if closeErr := member.close(); closeErr != nil {
			err = errors.Join(err, closeErr)
		}
		return nil, err
	}
	if _, taken := m.idle.LoadOrStore(endpoint, &member); taken {
		return status, member.close()
	}
	return status, nil
}

func (m *memberConnections) take(endpoint string) (memberConnection, error) {
	if member, ok := m.idle.LoadAndDelete(endpoint); ok {
		return *member.(*memberConnection), nil
	}
	conn, err := m.client.Dial(endpoint)
	if err != nil {
		return memberConnection{}, err
	}
	return memberConnection{conn, context.AfterFunc(m.client.Ctx(), func() { _ = conn.Close() })}, nil
}
