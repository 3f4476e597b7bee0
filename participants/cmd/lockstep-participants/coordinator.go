package main

import (
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/keyfiles"
)

// coordinatorFlags configure a service's calls to coordinators.
type coordinatorFlags struct {
	TLS       bool   `name:"coordinator-tls" help:"Connect to the coordinator over TLS with the system's CAs. Implied by --coordinator-ca and --coordinator-cert."`
	CA        string `name:"coordinator-ca" help:"CAs that sign the coordinators' server certificates, also for --clean." placeholder:"FILE"`
	Cert      string `name:"coordinator-cert" help:"Client certificate for calls to coordinators." placeholder:"FILE" and:"coordinator-pair"`
	Key       string `name:"coordinator-key" help:"Key of --coordinator-cert." placeholder:"FILE" and:"coordinator-pair"`
	TokenFile string `name:"coordinator-token-file" help:"File with a bearer token for calls to coordinators. Reloaded when it changes." placeholder:"FILE"`

	tlsConfig func() *tls.Config
	token     tokenSource
}

func (f *coordinatorFlags) usesTLS() bool { return f.TLS || f.CA != "" || f.Cert != "" }

// validate keeps the token file's content off unencrypted networks.
func (f *coordinatorFlags) validate(address string, clean []string) error {
	if strings.HasPrefix(address, "http://") || strings.HasPrefix(address, "https://") {
		return fmt.Errorf("--coordinator %s: give the coordinator's gRPC address as HOST:PORT, without a scheme", address)
	}
	if f.TokenFile == "" {
		return nil
	}
	if host, _, err := net.SplitHostPort(address); address != "" && !f.usesTLS() && (err != nil || !isLoopback(host)) {
		return fmt.Errorf("--coordinator %s would receive the token unencrypted; add --coordinator-ca or --coordinator-tls", address)
	}
	for _, base := range clean {
		if u, err := url.Parse(base); err != nil || u.Scheme != "https" && !isLoopback(u.Hostname()) {
			return fmt.Errorf("--clean %s would receive the token unencrypted; use an https:// URL", base)
		}
	}
	return nil
}

// load reads the files. Call it before dial and floors.
func (f *coordinatorFlags) load(log *slog.Logger) (err error) {
	if f.tlsConfig, err = keyfiles.Client(f.CA, f.Cert, f.Key, log); err != nil {
		return fmt.Errorf("TLS to the coordinator: %w", err)
	}
	f.token = func() string { return os.Getenv("LOCKSTEP_TOKEN") }
	if f.TokenFile != "" {
		token, err := keyfiles.Token(f.TokenFile, log)
		if err != nil {
			return fmt.Errorf("--coordinator-token-file: %w", err)
		}
		f.token = token.Get
	}
	return nil
}

func (f *coordinatorFlags) dial(address string) (*client.Client, error) {
	var options []grpc.DialOption
	if f.usesTLS() {
		options = append(options, grpc.WithTransportCredentials(reloadingTLS{credentials.NewTLS(nil), f.tlsConfig}))
	}
	// LOCKSTEP_TOKEN may be a viewer's token for --clean, so it must not replace another identity.
	if f.TokenFile != "" || f.usesTLS() && f.Cert == "" && f.token() != "" {
		options = append(options, grpc.WithPerRPCCredentials(f.token))
	}
	return client.Dial(address, client.WithDialOptions(options...))
}

// floors asks the coordinators' admin addresses for their retention low watermarks.
func (f *coordinatorFlags) floors(ctx context.Context, urls []string) (map[int]int64, error) {
	transport := &http.Transport{TLSClientConfig: f.tlsConfig(), Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true}
	return barrier.FloorsFrom(urls, f.token(), &http.Client{Timeout: 10 * time.Second, Transport: transport})(ctx)
}

// reloadingTLS uses the current CA bundle for each handshake.
type reloadingTLS struct {
	credentials.TransportCredentials
	config func() *tls.Config
}

func (r reloadingTLS) ClientHandshake(ctx context.Context, authority string, conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return credentials.NewTLS(r.config()).ClientHandshake(ctx, authority, conn)
}

func (r reloadingTLS) Clone() credentials.TransportCredentials { return r }

type tokenSource func() string

func (t tokenSource) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	return map[string]string{"authorization": "Bearer " + t()}, nil
}

// RequireTransportSecurity is false for loopback's sake. validate rejects other unencrypted addresses.
func (tokenSource) RequireTransportSecurity() bool { return false }
