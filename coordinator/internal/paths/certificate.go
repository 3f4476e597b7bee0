package paths

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/dial"
)

// ProbeCertificate makes a TLS handshake with an https or grpcs endpoint that has no other probe on a new connection.
// It returns an error only if the certificate is refused. For other endpoints it does nothing. config may be nil.
func ProbeCertificate(ctx context.Context, config *tls.Config, endpoint string) (Health, error) {
	if !strings.HasPrefix(endpoint, "https://") && !strings.HasPrefix(endpoint, "grpcs://") {
		return Health{}, nil
	}
	u, err := url.Parse(endpoint)
	if err != nil {
		return Health{}, fmt.Errorf("the participant's address: %w", err)
	}
	address := u.Host
	if u.Port() == "" {
		address = net.JoinHostPort(u.Hostname(), "443")
	}
	if config = config.Clone(); config == nil {
		config = &tls.Config{}
	}
	config.NextProtos = []string{"h2", "http/1.1"} // A gRPC server requires h2.
	conn, err := dial.Dialer{}.DialTLS(ctx, "tcp", address, config)
	var state tls.ConnectionState
	if secure, connected := conn.(*tls.Conn); connected {
		state = secure.ConnectionState()
		_ = secure.Close() // The handshake has given the answer.
	}
	health := Health{CertificateExpiry: expiryOf(state, err)}
	if _, refused := errors.AsType[*tls.CertificateVerificationError](err); refused {
		return health, err
	}
	return health, nil // The participant's usual probe reports any other error.
}

// expiryOf returns when the certificate of a handshake expires, also if it was refused. It is zero if there was none.
func expiryOf(state tls.ConnectionState, handshake error) time.Time {
	certificates := state.PeerCertificates
	if unverified, ok := errors.AsType[*tls.CertificateVerificationError](handshake); ok {
		certificates = unverified.UnverifiedCertificates
	}
	if len(certificates) == 0 {
		return time.Time{}
	}
	return certificates[0].NotAfter
}
