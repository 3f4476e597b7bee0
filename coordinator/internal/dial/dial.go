// Package dial connects to a name that has several addresses, of which some may be silent.
//
// A headless Kubernetes Service keeps the pods of a dead node in DNS. net.Dialer tries one address after another and gives
// each at least two seconds, which is longer than most of Lockstep's calls may take. This package overlaps the attempts.
package dial

import (
	"cmp"
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"time"

	"google.golang.org/grpc"
)

const (
	// headStart is how long an address may stay silent before the next one is tried too.
	headStart = 100 * time.Millisecond
	// allStarted shortens headStart for a name with many addresses.
	allStarted = time.Second
)

// Dialer has the options of net.Dialer. Its control functions see every address before it is dialled. The zero value is ready.
type Dialer net.Dialer

// DialContext returns the first TCP connection that one of the host's addresses accepts.
// If none does, it returns the first address's error, as net.Dialer does.
func (d Dialer) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	single := net.Dialer(d)
	host, port, splitErr := net.SplitHostPort(address)
	if _, parseErr := netip.ParseAddr(host); splitErr != nil || host == "" || parseErr == nil {
		return single.DialContext(ctx, network, address)
	}
	ctx, cancel := d.limit(ctx)
	defer cancel()
	ips, err := cmp.Or(d.Resolver, net.DefaultResolver).LookupIPAddr(ctx, host)
	if err == nil && len(ips) == 0 {
		err = &net.AddrError{Err: "no address found", Addr: host}
	}
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: network, Err: err}
	}
	return race(len(ips), func(i int) (net.Conn, error) {
		return single.DialContext(ctx, network, net.JoinHostPort(ips[i].String(), port))
	})
}

func (d Dialer) limit(ctx context.Context) (context.Context, context.CancelFunc) {
	if d.Timeout == 0 {
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, d.Timeout)
}

// race starts a further attempt after each failure and each head start. It closes the connections that come too late.
func race(attempts int, connect func(i int) (net.Conn, error)) (net.Conn, error) {
	type result struct {
		index int
		conn  net.Conn
		err   error
	}
	results, decided := make(chan result), make(chan struct{})
	defer close(decided)
	attempt := func(i int) {
		conn, err := connect(i)
		select {
		case results <- result{i, conn, err}:
		case <-decided:
			if err == nil {
				_ = conn.Close() // Nothing was sent on it.
			}
		}
	}
	var firstErr error
	for started, failed := 0, 0; failed < attempts; {
		var next <-chan time.Time
		if started < attempts {
			go attempt(started)
			started++
			next = time.After(min(headStart, allStarted/time.Duration(attempts)))
		}
		select {
		case <-next:
		case r := <-results:
			if r.err == nil {
				return r.conn, nil
			}
			if failed++; r.index == 0 {
				firstErr = r.err
			}
		}
	}
	return nil, firstErr
}

// DialTLS returns a *tls.Conn after its handshake, as tls.Dialer does. Timeout includes the handshake, and config may be nil.
func (d Dialer) DialTLS(ctx context.Context, network, address string, config *tls.Config) (net.Conn, error) {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: network, Err: err}
	}
	ctx, cancel := d.limit(ctx)
	defer cancel()
	plain, err := d.DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	config = cmp.Or(config.Clone(), &tls.Config{})
	config.ServerName = cmp.Or(config.ServerName, host)
	secure := tls.Client(plain, config)
	if err := secure.HandshakeContext(ctx); err != nil {
		_ = plain.Close() // The handshake's error is the cause.
		return nil, err
	}
	return secure, nil
}

// GRPC is the option for a client of passthrough:///address. With a dns:/// target, gRPC overlaps its attempts itself.
// An address behind HTTPS_PROXY keeps gRPC's own dialer, because any other would bypass the proxy.
func GRPC(address string) grpc.DialOption {
	if proxy, err := http.ProxyFromEnvironment(&http.Request{URL: &url.URL{Scheme: "https", Host: address}}); proxy != nil || err != nil {
		return grpc.EmptyDialOption{} // gRPC reports an invalid proxy.
	}
	return grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
		return Dialer{}.DialContext(ctx, "tcp", address)
	})
}
