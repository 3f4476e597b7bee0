package etcdstore

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"time"

	"google.golang.org/grpc/credentials"

	"github.com/lockstep-tx/lockstep/coordinator/auth"
)

func (c Cluster) loadTLS() (*tls.Config, error) {
	return auth.Client("", c.CAFile, c.CertFile, c.KeyFile, slog.New(slog.DiscardHandler))
}

// reloadingTLS reads the certificate and the CA bundle for every connection, so that rotation needs no restart.
type reloadingTLS struct {
	credentials.TransportCredentials
	load func() (*tls.Config, error)
}

// ClientHandshake implements credentials.TransportCredentials.
func (r reloadingTLS) ClientHandshake(ctx context.Context, authority string, conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	current, err := r.load()
	if err != nil {
		return nil, nil, err
	}
	return credentials.NewTLS(current).ClientHandshake(ctx, authority, conn)
}

// Clone implements credentials.TransportCredentials.
func (r reloadingTLS) Clone() credentials.TransportCredentials { return r }

// ErrCertificate means that a member answers, but the TLS handshake fails.
var ErrCertificate = errors.New("check the configured CA, client certificate and key")

// diagnoseTLS repeats the handshake, because the etcd client reports a failed one as a timeout. It returns nil if it finds no cause.
func (c Cluster) diagnoseTLS(ctx context.Context, config *tls.Config) error {
	ctx, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
	defer cancel()
	for _, endpoint := range c.Endpoints {
		conn, err := (&tls.Dialer{Config: config}).DialContext(ctx, "tcp", strings.TrimPrefix(endpoint, "https://"))
		if err == nil {
			context.AfterFunc(ctx, func() { _ = conn.Close() }) // ends the read
			_, err = conn.Read(make([]byte, 1))                 // TLS 1.3 reports a rejected client certificate here
		}
		_, untrusted := errors.AsType[*tls.CertificateVerificationError](err)
		op, ok := errors.AsType[*net.OpError](err)
		if untrusted || ok && op.Op == "remote error" {
			return fmt.Errorf("%s requires TLS: %w; %w", endpoint, err, ErrCertificate)
		}
	}
	return nil
}
