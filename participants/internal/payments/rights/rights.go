// Package rights decides which private routes of the payment service a caller may use (docs/access.md).
// The coordinator's package auth names the callers.
package rights

import (
	"crypto/x509"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/auth"
	"github.com/lockstep-tx/lockstep/participants/branch"
)

// Right is a kind of work. No right includes another.
type Right string

// The rights. Each is granted by the flag --allow-RIGHT.
const (
	Pay       Right = "pay"
	Read      Right = "read"
	Money     Right = "money"
	Configure Right = "configure"
)

// Grants lists the holders of each right.
type Grants map[Right]auth.Names

// Policy is safe for concurrent use.
type Policy struct {
	grants  Grants
	callers *auth.Guard
}

// New takes a coordinator's tokens file, or "".
func New(grants Grants, tokensFile string, log *slog.Logger) (*Policy, error) {
	for right, names := range grants {
		if err := names.Check(); err != nil {
			return nil, fmt.Errorf("--allow-%s: %w", right, err)
		}
	}
	callers, err := auth.New(auth.Config{TokensFile: tokensFile, RequireCredentials: true, Log: log})
	if err != nil {
		return nil, err
	}
	return &Policy{grants, callers}, nil
}

// Admit implements branch.GuardOptions.Admit.
func (p *Policy) Admit(r *http.Request, cert *x509.Certificate) (*http.Request, error) {
	caller := auth.Caller{Token: auth.CallerOf(r).Token}
	if cert != nil {
		caller.Certs = []*x509.Certificate{cert}
	}
	id, err := p.callers.Identify(caller)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", branch.ErrUnknownCaller, err)
	}
	holds := func(right Right) bool {
		if id.How == "token" {
			return p.grants[right].HasToken(id)
		}
		return p.grants[right].HasCertificate(cert)
	}
	r = r.WithContext(auth.With(r.Context(), id))
	_, pattern := router.Handler(r)
	need := routes[pattern]
	if narrow := byContent[pattern]; narrow != nil && slices.ContainsFunc(need, holds) {
		need = narrow(r)
	}
	if !slices.ContainsFunc(need, holds) {
		return nil, fmt.Errorf("the %s %.100q may not do this, and nothing was changed: %s", id.How, id.Name, need.advice())
	}
	return r, nil
}

// anyOf lists the rights that each permit a request. An empty one permits nothing.
type anyOf []Right

func (need anyOf) advice() string {
	if len(need) == 0 {
		return "the route does not exist, or only coordinators may send this request"
	}
	flags := make([]string, len(need))
	for i, right := range need {
		flags[i] = "--allow-" + string(right)
	}
	return "it must be listed in " + strings.Join(flags, " or ")
}
