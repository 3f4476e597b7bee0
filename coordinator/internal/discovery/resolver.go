package discovery

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/resolver"

	"github.com/lockstep-tx/lockstep/region/delay"
)

const (
	pollEvery       = 2 * time.Second
	registryTimeout = 2 * time.Second
	maxRemembered   = 4096
)

// ErrNoRegistry means that a Kratos target cannot be resolved.
var ErrNoRegistry = errors.New("discovery:/// addresses require a coordinator with --registry")

// Dial opens a TCP connection.
type Dial func(ctx context.Context, address string) (net.Conn, error)

func dialDirectly(ctx context.Context, address string) (net.Conn, error) {
	return (&net.Dialer{}).DialContext(ctx, "tcp", address)
}

// registry is a client of etcd or Consul, for one goroutine.
type registry interface {
	lookUp(ctx context.Context, t Target) ([]string, error)
	// renew registers an instance or extends its registration.
	renew(ctx context.Context, in Instance) error
	remove(ctx context.Context, in Instance) error
	close() error
}

func openRegistry(at Target, dial Dial) registry {
	if at.registryTLS {
		dial = at.dialTLS
	}
	if at.Kind == Consul {
		return newConsul(at, dial)
	}
	return &etcd{at: at, dial: dial}
}

// Resolver finds the servers of targets. While a registry is down, it keeps using the last answer.
type Resolver struct {
	// Registry is the operator's registry, as ParseRegistry takes it. It may be empty.
	Registry string
	// Dial connects to any other registry that a branch address names.
	Dial Dial
	Log  *slog.Logger

	mu   sync.Mutex
	last map[Target][]string
}

// Builder returns a gRPC resolver for a target of any kind but DNS.
func (r *Resolver) Builder(t Target) resolver.Builder { return builder{r, t} }

type builder struct {
	*Resolver
	target Target
}

func (builder) Scheme() string { return "lockstep-discovery" }

func (b builder) Build(_ resolver.Target, conn resolver.ClientConn, _ resolver.BuildOptions) (resolver.Resolver, error) {
	if b.target.Kind == Direct {
		return stopper(func() {}), update(conn, b.target.HostList())
	}
	source, err := b.open()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	var polling sync.WaitGroup
	polling.Go(func() { b.poll(ctx, source, conn) })
	return stopper(func() { cancel(); polling.Wait() }), nil
}

// open uses the operator's registry, with its credentials, if the target names one of its members.
func (b builder) open() (registry, error) {
	if b.Registry != "" {
		own, err := ParseRegistry(b.Registry)
		if err != nil {
			return nil, err
		}
		if b.target.Kind == Kratos || b.target.Kind == own.Kind && b.target.user+b.target.token == "" && slices.Contains(own.HostList(), b.target.HostList()[0]) {
			return openRegistry(own, dialDirectly), nil
		}
	}
	if b.target.Kind == Kratos {
		return nil, ErrNoRegistry
	}
	return openRegistry(b.target, b.Dial), nil
}

func (b builder) poll(ctx context.Context, source registry, conn resolver.ClientConn) {
	defer func() {
		if err := source.close(); err != nil {
			b.Log.Debug("could not close a registry client", "err", err)
		}
	}()
	for warned := false; ctx.Err() == nil; {
		addresses, err := b.lookUp(ctx, source)
		if len(addresses) > 0 || err == nil {
			if err := update(conn, addresses); err != nil {
				conn.ReportError(fmt.Errorf("service %q has no registered instance: %w", b.target.Name, err))
			}
		} else {
			conn.ReportError(fmt.Errorf("look up service %q: %w", b.target.Name, err))
		}
		if err != nil && !warned && ctx.Err() == nil {
			b.Log.Warn("a service lookup failed; using the last known instances", "service", b.target.Name, "instances", len(addresses), "err", err)
		}
		warned = err != nil
		delay.Wait(ctx, pollEvery)
	}
}

// lookUp returns the last known addresses with an error.
func (b builder) lookUp(ctx context.Context, source registry) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, registryTimeout)
	defer cancel()
	addresses, err := source.lookUp(ctx, b.target)
	b.mu.Lock()
	defer b.mu.Unlock()
	if err == nil {
		if b.last == nil || len(b.last) >= maxRemembered {
			b.last = map[Target][]string{}
		}
		b.last[b.target] = addresses
	}
	return b.last[b.target], err
}

func update(conn resolver.ClientConn, addresses []string) error {
	var state resolver.State
	for _, address := range addresses {
		state.Addresses = append(state.Addresses, resolver.Address{Addr: address, ServerName: address})
	}
	return conn.UpdateState(state)
}

type stopper func()

func (stop stopper) Close()                           { stop() }
func (stopper) ResolveNow(resolver.ResolveNowOptions) {}
