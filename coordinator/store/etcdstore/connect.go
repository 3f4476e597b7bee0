package etcdstore

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/namespace"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/lockstep-tx/lockstep/region/reconnect"
)

// Cluster names an external etcd. The files turn TLS on; a certificate and a key make it mutual.
type Cluster struct {
	Endpoints                 []string
	CAFile, CertFile, KeyFile string
	// RequireLeader has a member that sees no leader refuse at once, so that the next one is asked: who cannot wait for a member that
	// is cut off from the others. Without it a request waits for an election, which is over in a second or two.
	// It also prefers the nearest members, and drops a silent one after about a second.
	RequireLeader bool
	// User and Password are for etcd's own authentication.
	User, Password string
	// Prefix is put before every key.
	Prefix string
	// QuotaBytes is used for members that do not report their quota.
	QuotaBytes int64
}

// distantWindow lets a distant member send all owners or seals in one round trip. gRPC starts with 64 KiB.
const distantWindow = 4 << 20

func (c Cluster) clientConfig() (clientv3.Config, error) {
	cfg := clientv3.Config{
		Endpoints: c.Endpoints, DialTimeout: DialTimeout, DialKeepAliveTime: 10 * time.Second, DialKeepAliveTimeout: 3 * time.Second,
		Logger: zap.NewNop(), MaxCallRecvMsgSize: 64 << 20, Username: c.User, Password: c.Password,
		DialOptions: []grpc.DialOption{reconnect.EverySecond(), reconnect.NoteCauses()},
	}
	if c.RequireLeader {
		cfg.DialOptions = append(cfg.DialOptions, grpc.WithChainUnaryInterceptor(c.requireLeader),
			grpc.WithStaticStreamWindowSize(distantWindow), grpc.WithStaticConnWindowSize(distantWindow))
	}
	var transport credentials.TransportCredentials
	if c.CAFile != "" || c.CertFile != "" {
		var err error
		if cfg.TLS, err = c.loadTLS(); err != nil {
			return cfg, err
		}
		if len(c.Endpoints) > 0 && !strings.HasPrefix(c.Endpoints[0], "http://") { // The client lets this scheme turn TLS off.
			transport = reloadingTLS{credentials.NewTLS(cfg.TLS), c.loadTLS}
		}
	}
	if c.RequireLeader && len(c.Endpoints) > 1 {
		if transport == nil {
			transport = defaultCredentials(c.Endpoints[0])
		}
		transport = trackingCredentials{transport}
		check := &silenceCheck{members: len(c.Endpoints)}
		cfg.DialOptions = append(cfg.DialOptions, grpc.WithChainUnaryInterceptor(check.intercept))
		cfg.DialOptions = append(cfg.DialOptions, preferNearest()...)
	}
	if transport != nil {
		cfg.DialOptions = append(cfg.DialOptions, grpc.WithTransportCredentials(transport))
	}
	return cfg, nil
}

// defaultCredentials are those that etcd's client chooses without TLS files.
func defaultCredentials(endpoint string) credentials.TransportCredentials {
	if scheme, _, _ := strings.Cut(strings.ToLower(endpoint), ":"); scheme == "https" || scheme == "unixs" {
		return credentials.NewTLS(nil)
	}
	return insecure.NewCredentials()
}

// Connect makes a client and proves with a real request that the cluster answers.
func Connect(ctx context.Context, c Cluster) (*clientv3.Client, error) {
	cfg, err := c.clientConfig()
	if err != nil {
		return nil, err
	}
	cli, err := clientv3.New(cfg)
	if err != nil {
		return nil, fmt.Errorf("connect to %v: %w", c.Endpoints, err)
	}
	cli.Maintenance = &quotaReporter{Maintenance: newMemberConnections(cli), cluster: c}
	if c.Prefix != "" {
		cli.KV, cli.Watcher = namespace.NewKV(cli.KV, c.Prefix), namespace.NewWatcher(cli.Watcher, c.Prefix)
	}
	cctx, cancel := context.WithTimeout(ctx, DialTimeout)
	defer cancel()
	// A refusal is an answer too: the arbiter's user has no access to this key.
	if _, err := cli.Get(cctx, Prefix+"probe"); err != nil && !errors.Is(err, rpctypes.ErrPermissionDenied) {
		cli.Close()
		if errors.Is(err, rpctypes.ErrUserEmpty) {
			return nil, fmt.Errorf("%v requires authentication; configure a user and a password file: %w", c.Endpoints, err)
		}
		if status.Code(err) == codes.PermissionDenied {
			return nil, fmt.Errorf("%v: %w", c.Endpoints, err)
		}
		if cause := c.diagnoseTLS(context.WithoutCancel(ctx), cfg.TLS); cause != nil {
			return nil, cause
		}
		return nil, fmt.Errorf("no answer from %v: %w", c.Endpoints, err)
	}
	return cli, nil
}

// requireLeader also repeats a write, which etcd's client does not. A member without a leader refuses it before proposing it.
func (c Cluster) requireLeader(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
	for attempt := 1; ; attempt++ {
		err := invoke(clientv3.WithRequireLeader(ctx), method, req, reply, cc, opts...)
		if attempt >= len(c.Endpoints) || !errors.Is(err, rpctypes.ErrGRPCNoLeader) {
			return err
		}
	}
}
