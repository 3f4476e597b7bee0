package etcdstore

import (
	"context"
	"log/slog"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
)

// This file closes the connection to a member that is frozen or unreachable. gRPC's keepalive cannot be set below ten seconds.
//
// The libraries do the rest. gRPC uses the member again only after a new handshake, and etcd's client moves reads and watches.

const (
	// suspectAfter is how long a request runs before the members are probed.
	suspectAfter = 400 * time.Millisecond
	// silentAfter is the timeout of a probe, which needs neither a leader nor a disk.
	silentAfter = 800 * time.Millisecond
)

// silenceCheck sends nothing while requests are fast.
type silenceCheck struct {
	members int
	running sync.Map // of *grpc.ClientConn
}

func (c *silenceCheck) intercept(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
	check := time.AfterFunc(suspectAfter, func() { c.dropSilent(cc, invoke) })
	err := invoke(ctx, method, req, reply, cc, opts...)
	if status.Code(err) != codes.DeadlineExceeded {
		check.Stop()
	}
	return err
}

// dropSilent needs a prompt answer from another member. So it drops none if this process is the slow one, and never the last.
func (c *silenceCheck) dropSilent(cc *grpc.ClientConn, invoke grpc.UnaryInvoker) {
	if _, isRunning := c.running.LoadOrStore(cc, true); isRunning {
		return
	}
	defer c.running.Delete(cc)
	ctx, cancel := context.WithTimeout(context.Background(), silentAfter)
	defer cancel()
	began := time.Now()
	var anyPrompt atomic.Bool
	var probes sync.WaitGroup
	unanswered := make([]*trackedConn, 2*c.members) // Other requests also take turns in the round robin.
	for i := range unanswered {
		probes.Go(func() {
			var member peer.Peer
			err := invoke(ctx, healthpb.Health_Check_FullMethodName, &healthpb.HealthCheckRequest{}, &healthpb.HealthCheckResponse{}, cc, grpc.Peer(&member))
			switch addr, wasSent := member.LocalAddr.(trackedAddr); {
			case !wasSent:
			case status.Code(err) == codes.DeadlineExceeded:
				unanswered[i] = addr.conn
			case addr.conn.hasReadSince(began) && time.Since(began) < silentAfter/2: // A refusal is an answer too.
				anyPrompt.Store(true)
			}
		})
	}
	probes.Wait()
	for i, conn := range unanswered {
		if conn != nil && anyPrompt.Load() && !conn.hasReadSince(began) && !slices.Contains(unanswered[:i], conn) {
			if err := conn.Close(); err != nil {
				slog.Debug("could not close the connection to a silent etcd member", "member", conn.RemoteAddr(), "err", err)
			}
		}
	}
}

// trackingCredentials wraps each connection. A dialer could too, but would turn off gRPC's support for proxies.
type trackingCredentials struct {
	credentials.TransportCredentials
}

func (t trackingCredentials) ClientHandshake(ctx context.Context, authority string, conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return t.TransportCredentials.ClientHandshake(ctx, authority, &trackedConn{Conn: conn, opened: time.Now()})
}

func (t trackingCredentials) Clone() credentials.TransportCredentials {
	return trackingCredentials{t.TransportCredentials.Clone()}
}

// trackedConn records its last read, because a probe may wait behind a large response.
type trackedConn struct {
	net.Conn
	opened   time.Time
	lastRead atomic.Int64 // nanoseconds after opened
}

func (c *trackedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if n > 0 {
		c.lastRead.Store(int64(time.Since(c.opened)))
	}
	return n, err
}

func (c *trackedConn) hasReadSince(t time.Time) bool {
	return time.Duration(c.lastRead.Load()) >= t.Sub(c.opened)
}

func (c *trackedConn) LocalAddr() net.Addr { return trackedAddr{c.Conn.LocalAddr(), c} }

// trackedAddr leads from a call's peer to its connection.
type trackedAddr struct {
	net.Addr
	conn *trackedConn
}
