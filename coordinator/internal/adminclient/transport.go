package adminclient

import (
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/auth"
	"github.com/lockstep-tx/lockstep/coordinator/internal/dial"
	"github.com/lockstep-tx/lockstep/region/failover/conduct"
	"github.com/lockstep-tx/lockstep/region/topology"
)

// DialTimeout leaves time for one lost packet to be sent again.
const DialTimeout = 1500 * time.Millisecond

// Transports returns the transports to coordinators and to participants, with the TLS settings of a regions file.
func Transports(f *topology.File, log *slog.Logger) (admin, branch http.RoundTripper, err error) {
	admin, adminErr := newTransport("admin", f.AdminCa, f.AdminCert, f.AdminKey, log)
	branch, branchErr := newTransport("branch", f.BranchCa, f.BranchCert, f.BranchKey, log)
	return admin, branch, errors.Join(adminErr, branchErr)
}

// transport adds the relevant keys of the regions file to TLS errors.
type transport struct {
	*http.Transport
	keyPrefix string
}

func newTransport(keyPrefix, ca, cert, key string, log *slog.Logger) (http.RoundTripper, error) {
	secure, err := auth.Client(keyPrefix+"-", ca, cert, key, log)
	if err != nil {
		return nil, err
	}
	return transport{&http.Transport{
		TLSClientConfig: secure, MaxIdleConnsPerHost: conduct.AsksAtOnce, IdleConnTimeout: time.Minute, DialContext: dial.Dialer{Timeout: DialTimeout}.DialContext,
	}, keyPrefix}, nil
}

// RoundTrip implements http.RoundTripper.
func (t transport) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := t.Transport.RoundTrip(r)
	var unknown x509.UnknownAuthorityError
	var op *net.OpError
	switch {
	case errors.As(err, &unknown):
		err = fmt.Errorf("set %s-ca in the regions file to the CA of its certificate: %w", t.keyPrefix, err)
	case errors.As(err, &op) && op.Op == "remote error" && strings.Contains(op.Err.Error(), "certificate"): // a TLS alert
		err = fmt.Errorf("set %[1]s-cert and %[1]s-key in the regions file to a certificate that it trusts: %[2]w", t.keyPrefix, err)
	}
	return resp, err
}

// NoRedirect is an http.Client's CheckRedirect. Coordinators never redirect, and another server must not receive the token.
func NoRedirect(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
