package confinement

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/region/place"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/storecheck"
)

// This file checks the requests of a confined deployment.

// Refusal is the error of a request that was not sent.
type Refusal struct{ Address string }

func (r *Refusal) Error() string {
	return "this deployment was restored without the participant at " + r.Address + ", which its original may still use, so nothing was sent; see lockstep backup take-over"
}

// recheckAfter is how long an address is known to lead to the same database.
const recheckAfter = 2 * time.Second

// Gate is safe for concurrent use once its fields are set.
type Gate struct {
	// State returns nil unless the deployment is confined.
	State func(context.Context) (*State, error)
	// Table returns the registered participants, or nil. It may be nil.
	Table func() *registry.Table

	// restoredAt maps an endpoint to when its token was last found.
	restoredAt sync.Map
}

// Check returns nil if a request may go to a URL or a gRPC address.
// via must add no claim, which would make the original's database count as outdated.
func (g *Gate) Check(ctx context.Context, address string, via http.RoundTripper) error {
	state, err := g.State(ctx)
	if err != nil || state == nil {
		return err
	}
	if slices.ContainsFunc(state.Addresses, func(base string) bool { return isUnder(withoutUser(address), base) }) {
		return nil
	}
	endpoint := g.endpointOf(address)
	if at, found := g.restoredAt.Load(endpoint); found && time.Since(at.(time.Time)) < recheckAfter {
		return nil
	}
	switch isRestored, err := wasRestored(ctx, via, endpoint, state.Tokens); {
	case err != nil:
		return fmt.Errorf("check that the participant was restored with this deployment: %w", err)
	case !isRestored:
		return &Refusal{withoutUser(endpoint)}
	}
	g.restoredAt.Store(endpoint, time.Now())
	return nil
}

func isUnder(address, base string) bool {
	rest, found := strings.CutPrefix(address, strings.TrimSuffix(base, "/"))
	return found && (rest == "" || rest[0] == '/' || rest[0] == '?')
}

var (
	userPattern   = regexp.MustCompile(`^(\w+://)[^/]*@`)
	serverPattern = regexp.MustCompile(`^(\w+://+)?[^/?]*`)
)

func withoutUser(address string) string { return userPattern.ReplaceAllString(address, "$1") }

// endpointOf returns the base of the participant's routes. Unless it is registered, that is assumed to be its server's root.
func (g *Gate) endpointOf(address string) string {
	address, _, _ = strings.Cut(address, "?")
	server := serverPattern.FindString(address)
	if path, _, isRoute := strings.Cut(address[len(server):], "/lockstep/"); isRoute {
		return server + path
	}
	if g.Table != nil && g.Table() != nil {
		if participant, rest := g.Table().Split(address); participant != nil {
			return strings.TrimSuffix(address, rest)
		}
	}
	return server
}

// wasRestored only reads. A service without the SDK might take any POST for a call, so it gets only the probe.
func wasRestored(ctx context.Context, via http.RoundTripper, endpoint string, tokens []string) (bool, error) {
	if via == nil || !registry.IsHTTP(endpoint) {
		return false, nil
	}
	client := &http.Client{Transport: via, CheckRedirect: adminclient.NoRedirect}
	can, err := place.Probe(ctx, client, endpoint)
	if _, hasAnswered := errors.AsType[*protocol.StatusError](err); err != nil && !hasAnswered {
		return false, err
	} else if !can.Fenced {
		return false, nil
	}
	participant := registry.Participant{Endpoints: map[string]string{"": endpoint}, Can: &can}
	for _, database := range participant.Databases() {
		if found, err := hasToken(ctx, protocol.Client{HTTP: client, Endpoint: database.Endpoints[""]}, tokens); !found {
			return false, err
		}
	}
	return true, nil
}

func hasToken(ctx context.Context, database protocol.Client, tokens []string) (bool, error) {
	for _, token := range tokens {
		request, err := json.Marshal(storecheck.Request{Do: storecheck.DoFindToken, Token: token})
		if err != nil {
			return false, err
		}
		answer, err := database.Do(ctx, http.MethodPost, storecheck.Path, request)
		if protocol.HasStatus(err, http.StatusNotFound, http.StatusMethodNotAllowed, http.StatusNotImplemented) {
			return false, nil
		}
		var report storecheck.Report
		if err == nil {
			err = json.Unmarshal(answer, &report)
		}
		if err != nil || report.Found {
			return err == nil, err
		}
	}
	return false, nil
}

// Transport checks the requests of next, except the reads that carry no claim.
func (g *Gate) Transport(next http.RoundTripper) http.RoundTripper { return transport{g, next} }

type transport struct {
	gate *Gate
	next http.RoundTripper
}

// RoundTrip implements http.RoundTripper.
func (t transport) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.Method == http.MethodGet && r.Header.Get(storecheck.Header) == "" {
		return t.next.RoundTrip(r)
	}
	err := t.gate.Check(r.Context(), r.URL.String(), t.next)
	if err == nil {
		return t.next.RoundTrip(r)
	}
	if r.Body != nil {
		err = errors.Join(err, r.Body.Close())
	}
	return nil, err
}
