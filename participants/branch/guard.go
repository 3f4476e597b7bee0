package branch

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/keyfiles"
)

// GuardOptions configure a Guard. The three files and Coordinators are required.
//
// A name matches a certificate's CommonName, or one of its DNS names or URIs. "OU=unit" matches an organizational unit.
type GuardOptions struct {
	// Cert and Key are the server's PEM files. CA is the bundle that callers are verified against. Changes are reloaded.
	Cert, Key, CA string
	// Coordinators names the coordinators, and the operators whose CLI calls participants.
	// A certificate with the unit viewer or application never matches.
	Coordinators []string
	// Clients names the applications that may call the service's own API.
	Clients []string
	// Monitors names the certificates that may call GET /metrics and nothing else.
	Monitors []string
	// Admit lets callers other than Clients and Coordinators use parts of the service's own HTTP API. It is optional.
	// cert is the caller's verified certificate, or nil. It returns the request to serve, or why that is refused.
	// It must refuse the routes that it does not know. ErrUnknownCaller is answered with 401, other errors with 403.
	Admit func(r *http.Request, cert *x509.Certificate) (*http.Request, error)
	// AuthenticateTries limits tries to Clients and Coordinators. By default any caller may send a try without an epoch.
	AuthenticateTries bool
	// CoordinatorTries limits tries to Coordinators, so that no client can place a hold outside a transaction.
	CoordinatorTries bool
	// OpenReadiness lets any caller learn the status of GET /readyz, as a kubelet must. Only Clients and Coordinators get its body.
	OpenReadiness bool
	// Log receives rejections and reloads. It defaults to slog.Default().
	Log *slog.Logger
}

// Guard authenticates a participant's callers by mutual TLS. See docs/participant-authentication.md.
type Guard struct {
	options  GuardOptions
	pair     *keyfiles.Value[*tls.Certificate]
	ca       *keyfiles.Value[*keyfiles.Authorities]
	logLimit *rate.Limiter
	refused  refusedClients
}

// maxConnectionAge makes callers reconnect, and so present a renewed certificate before the old one becomes invalid.
const maxConnectionAge = time.Minute

// NewGuard checks the options and reads their files.
func NewGuard(o GuardOptions) (*Guard, error) {
	if o.Cert == "" || o.Key == "" || o.CA == "" || len(o.Coordinators) == 0 {
		return nil, errors.New("guard: Cert, Key, CA and Coordinators are required")
	}
	for _, name := range slices.Concat(o.Coordinators, o.Clients) {
		if strings.TrimPrefix(name, "OU=") == "" || name != strings.TrimSpace(name) || strings.HasPrefix(name, "CN=") {
			return nil, fmt.Errorf("guard: invalid name %q: write a CommonName without CN=, a DNS name, a URI or OU=UNIT, without surrounding spaces", name)
		}
	}
	o.Coordinators, o.Clients, o.Log = slices.Clone(o.Coordinators), slices.Clone(o.Clients), cmp.Or(o.Log, slog.Default())
	pair, pairErr := keyfiles.Pair(o.Cert, o.Key, o.Log)
	ca, caErr := keyfiles.CA(o.CA, o.Log)
	if err := errors.Join(pairErr, caErr); err != nil {
		return nil, fmt.Errorf("guard: %w", err)
	}
	return &Guard{options: o, pair: pair, ca: ca, logLimit: rate.NewLimiter(1, 20)}, nil
}

// tlsConfig only makes the caller prove that it has its certificate's key. authorize verifies the chain on every request,
// so that expiry and the removal of a CA also apply to open connections.
func (g *Guard) tlsConfig() *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS12, ClientAuth: tls.RequestClientCert, SessionTicketsDisabled: true,
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return g.pair.Get(), nil },
	}
}

// audience is the set of callers that may make a request.
type audience int

const (
	coordinatorsOnly audience = iota
	clientsToo
	everyone
	// misdirected is a branch call that an application aimed at something else, to borrow the coordinator's identity.
	misdirected
)

// errUnauthenticated marks a missing or invalid certificate, as opposed to a valid one without permission.
var errUnauthenticated = errors.New("the participant requires a valid client certificate")

// authorize never quotes the request in its error: DTM reads the word FAILURE in any answer as a business refusal.
func (g *Guard) authorize(need audience, state *tls.ConnectionState) error {
	if need == everyone {
		return nil
	}
	if state == nil || len(state.PeerCertificates) == 0 {
		return fmt.Errorf("%w; coordinators and the CLI set branch-cert and branch-key", errUnauthenticated)
	}
	if err := g.ca.Get().VerifyClient(state.PeerCertificates, time.Now()); err != nil {
		return fmt.Errorf("%w: %w", errUnauthenticated, err)
	}
	switch cert := state.PeerCertificates[0]; {
	case need == misdirected:
		return errors.New("a branch call must address its own branch operation; check the branch's URL")
	case matches(cert, g.options.Coordinators) && !slices.ContainsFunc(cert.Subject.OrganizationalUnit, isUnprivileged):
		return nil
	case need == coordinatorsOnly:
		return fmt.Errorf("the participant does not accept certificate %q as a coordinator's", cert.Subject)
	case !matches(cert, g.options.Clients):
		return fmt.Errorf("the participant does not accept certificate %q as a client's", cert.Subject)
	}
	return nil
}

func (g *Guard) isMonitor(state *tls.ConnectionState) bool {
	return state != nil && len(state.PeerCertificates) > 0 && matches(state.PeerCertificates[0], g.options.Monitors) &&
		g.ca.Get().VerifyClient(state.PeerCertificates, time.Now()) == nil
}

func isUnprivileged(unit string) bool {
	return strings.EqualFold(unit, "viewer") || strings.EqualFold(unit, "application")
}

func matches(cert *x509.Certificate, names []string) bool {
	return slices.ContainsFunc(names, func(name string) bool {
		if unit, ok := strings.CutPrefix(name, "OU="); ok {
			return slices.Contains(cert.Subject.OrganizationalUnit, unit)
		}
		return cert.Subject.CommonName == name || slices.Contains(cert.DNSNames, name) ||
			slices.ContainsFunc(cert.URIs, func(u *url.URL) bool { return u.String() == name })
	})
}

// callAudience returns who may make a branch call. atTry reports whether it is addressed to a try.
func (g *Guard) callAudience(atTry bool, transType, op string, header func(string) []string) audience {
	switch {
	case transType == "workflow" && slices.Contains([]string{OpApply, OpHold, barrier.OpConfirm}, op):
		return misdirected // The op of a workflow's callback is a name that the application chose.
	case g.options.CoordinatorTries, !atTry || op != barrier.OpTry || len(header(barrier.HeaderEpoch))+len(header(barrier.HeaderAccountEpoch)) > 0:
		return coordinatorsOnly
	case g.options.AuthenticateTries:
		return clientsToo
	}
	return everyone
}

func (g *Guard) logRejection(route, remote string, err error) {
	if g.logLimit.Allow() {
		g.options.Log.Warn("rejected a call", "route", fmt.Sprintf("%.200s", route), "from", remote, "err", err)
	}
}

// guardedKey marks the context of a call that passed a Guard.
type guardedKey struct{}

var unguardedWarning sync.Once

// warnIfUnguarded warns once per process, even if the program has configured no logger.
func warnIfUnguarded(ctx context.Context, log *slog.Logger) {
	if ctx.Value(guardedKey{}) != nil {
		return
	}
	unguardedWarning.Do(func() {
		if log.Handler() == slog.DiscardHandler {
			log = slog.Default()
		}
		log.Warn("this participant accepts branch calls without authenticating the coordinator; see docs/participant-authentication.md")
	})
}
