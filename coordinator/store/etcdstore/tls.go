package etcdstore

import (
	"context"
	"crypto/tls"
	"log/slog"
	"net"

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
