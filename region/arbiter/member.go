package arbiter

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/url"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"go.etcd.io/etcd/server/v3/embed"
	"go.uber.org/zap"

	"github.com/lockstep-tx/lockstep/region/format"
)

// Member is how one member of the arbiter's cluster is run. Addresses are HOST:PORT.
type Member struct {
	Name string
	Dir  string
	// Client is where the regions ask, Peer where the other members do.
	Client, Peer string
	// ListenHost, if set, is the IP address to listen on. Client and Peer may then be host names.
	ListenHost string
	// Cluster names every member's peer address: name=HOST:PORT.
	Cluster []string
	// Join says that the cluster exists and that this member was just added to it: it begins with nothing and gets what the others
	// have. With data in Dir it says nothing.
	Join bool
	// Survive lets a member that has lost its disk replace itself. A new cluster then starts only once all members answer.
	Survive bool
	// TickMillis is the heartbeat; elections take ten times as long. Defaults to 100: for links of up to 100 ms.
	TickMillis uint
	// QuotaBytes is the size at which it refuses writes. Defaults to MemberQuotaBytes.
	QuotaBytes int64
	// Cert, Key and CA (PEM files) turn mutual TLS on, towards regions and members alike.
	Cert, Key, CA string
	// StrictAccess refuses client certificates without OU=viewer, operator or admin. A viewer may only read in any case.
	StrictAccess bool
	// MemberNames, if set, are the only CommonNames that may connect to Peer.
	MemberNames []string
	// CoordinatorNames are the CommonNames of the coordinators. If set, only they and admins may administer the deployment.
	CoordinatorNames []string
	// Log receives etcd's warnings, such as a rejected peer certificate. It may be nil.
	Log *slog.Logger
}

// Running is a member in this process.
type Running struct {
	etcd *embed.Etcd
	once sync.Once
	// logLevel is raised before a stop, which etcd reports as errors.
	logLevel zap.AtomicLevel
}

// Start starts a member and waits until it serves, which takes a majority of the cluster; ctx bounds the wait. The caller
// closes it. What it answers is synced to disk.
func Start(ctx context.Context, m Member) (*Running, error) {
	scheme := "http"
	if m.Cert != "" {
		scheme = "https"
	}
	at := func(addr string) []url.URL { return []url.URL{{Scheme: scheme, Host: addr}} }
	cfg := embed.NewConfig()
	cfg.Name, cfg.Dir = m.Name, filepath.Join(m.Dir, "arbiter")
	cfg.ListenClientUrls, cfg.AdvertiseClientUrls = at(m.Client), at(m.Client)
	cfg.ListenPeerUrls, cfg.AdvertisePeerUrls = at(m.Peer), at(m.Peer)
	if m.ListenHost != "" {
		for _, u := range []*url.URL{&cfg.ListenClientUrls[0], &cfg.ListenPeerUrls[0]} {
			u.Host = net.JoinHostPort(m.ListenHost, u.Port())
		}
	}
	var cluster []string
	for _, c := range m.Cluster {
		name, addr, ok := strings.Cut(c, "=")
		if !ok {
			return nil, fmt.Errorf("cluster: %q is not NAME=HOST:PORT", c)
		}
		cluster = append(cluster, name+"="+scheme+"://"+addr)
	}
	cfg.InitialCluster = strings.Join(cluster, ",")
	cfg.InitialClusterToken = "lockstep-arbiter"
	if m.Join {
		cfg.ClusterState = embed.ClusterStateFlagExisting
	}
	cfg.QuotaBackendBytes = cmp.Or(m.QuotaBytes, MemberQuotaBytes)
	cfg.LogLevel, cfg.LogOutputs = "fatal", []string{"stderr"}
	cfg.AutoCompactionMode, cfg.AutoCompactionRetention = "periodic", "5m"
	cfg.BackendBatchInterval = time.Second // Durability comes from the write-ahead log.
	if m.TickMillis == 0 {
		m.TickMillis = 100
	}
	cfg.TickMs, cfg.ElectionMs = m.TickMillis, 10*m.TickMillis
	if m.Cert != "" {
		cfg.ClientTLSInfo.CertFile, cfg.ClientTLSInfo.KeyFile = m.Cert, m.Key
		cfg.ClientTLSInfo.TrustedCAFile, cfg.ClientTLSInfo.ClientCertAuth = m.CA, m.CA != ""
		cfg.PeerTLSInfo = cfg.ClientTLSInfo
		cfg.PeerTLSInfo.AllowedCNs = m.MemberNames
		if m.CA != "" {
			cfg.GRPCAdditionalServerOptions = m.roleChecks()
			cfg.EnableGRPCGateway = false // it would forward any caller under the member's own certificate
		}
	}
	if err := format.ArbiterDir.PrepareDir(m.Dir); err != nil {
		return nil, err
	}
	logLevel := zap.NewAtomicLevelAt(zap.WarnLevel)
	if m.Log != nil {
		cfg.ZapLoggerBuilder = embed.NewZapLoggerBuilder(etcdLogger(m.Log, logLevel))
	}
	var joining *newcomer
	var e *embed.Etcd
	var err error
	if !m.Survive {
		e, err = embed.StartEtcd(cfg)
	} else if joining, err = newNewcomer(cfg, cmp.Or(m.Log, slog.New(slog.DiscardHandler))); err == nil {
		e, err = joining.start(ctx)
	}
	if err != nil {
		return nil, fmt.Errorf("start arbiter member %s in %s: %w", m.Name, cfg.Dir, err)
	}
	abandon := func() {
		logLevel.SetLevel(zap.FatalLevel)
		e.Server.HardStop() // Close alone would wait until the server is ready.
		e.Close()
	}
	if m.Survive && joining.id != 0 && joining.id != uint64(e.Server.MemberID()) {
		abandon()
		return nil, errors.Join(fmt.Errorf("arbiter member %s got its removed id from an outdated member; start it again", m.Name), joining.setAside())
	}
	select {
	case <-e.Server.ReadyNotify():
		if m.Survive {
			if err := joining.promote(ctx, e); err != nil {
				abandon()
				return nil, fmt.Errorf("arbiter member %s: %w", m.Name, err)
			}
		}
		return &Running{etcd: e, logLevel: logLevel}, nil
	case err := <-e.Err():
		abandon()
		return nil, fmt.Errorf("arbiter member %s: %w", m.Name, err)
	case <-e.Server.StopNotify():
		abandon()
		return nil, fmt.Errorf("arbiter member %s stopped while starting", m.Name)
	case <-ctx.Done():
		abandon()
		return nil, fmt.Errorf("arbiter member %s: no majority of %v answered: %w", m.Name, m.Cluster, context.Cause(ctx))
	}
}

// Err tells when the member fails by itself.
func (r *Running) Err() <-chan error { return r.etcd.Err() }

// CheckMajority fails unless a linearizable read succeeds, which takes a leader with a majority.
func (r *Running) CheckMajority(ctx context.Context) error {
	return r.etcd.Server.LinearizableReadNotify(ctx)
}

// Close stops the member. Idempotent.
func (r *Running) Close() {
	r.logLevel.SetLevel(zap.FatalLevel)
	r.once.Do(r.etcd.Close)
}
