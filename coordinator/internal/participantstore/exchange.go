package participantstore

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/storecheck"
)

// This file adds claims to requests, and reads the answers.

// routes finds the databases behind a URL.
type routes struct {
	table *registry.Table
	// list is sorted so that the longest prefix comes first.
	list []route
}

// route is an endpoint, with each of its databases' ids. The id of a database that is not bound is "".
type route struct {
	prefix string
	ids    []string
	// endpoints has the databases' own endpoints.
	endpoints []string
	// only is the number of the one database that the prefix names, or -1.
	only int
	// grpc is the participant's endpoint if the prefix is the URL of a gRPC endpoint.
	grpc string
}

func newRoutes(table *registry.Table, bindings map[Site]Binding) *routes {
	r := &routes{table: table}
	for _, p := range table.All() {
		for region, endpoint := range p.Endpoints {
			databases := p.Databases()
			ids, endpoints := make([]string, len(databases)), make([]string, len(databases))
			for i, d := range databases {
				ids[i] = bindings[Site{region, d.Name}].ID
				endpoints[i] = d.Endpoints[region]
				if len(databases) > 1 {
					r.add(route{prefix: endpoints[i], ids: ids, endpoints: endpoints, only: i}, endpoint)
				}
			}
			r.add(route{prefix: strings.TrimSuffix(endpoint, "/"), ids: ids, endpoints: endpoints, only: -1}, endpoint)
		}
	}
	slices.SortStableFunc(r.list, func(a, b route) int { return len(b.prefix) - len(a.prefix) })
	return r
}

// add lists a gRPC endpoint twice: for its branch calls, and for its routes.
func (r *routes) add(to route, endpoint string) {
	r.list = append(r.list, to)
	if !registry.IsHTTP(endpoint) {
		to.prefix, to.grpc = URL(to.prefix), endpoint
		r.list = append(r.list, to)
	}
}

// routeOf returns the zero route for a URL of no participant.
func (w *Witness) routeOf(url string) route {
	table := w.Table()
	if table == nil {
		return route{}
	}
	w.mu.Lock()
	if w.routes == nil || w.routes.table != table {
		w.routes = newRoutes(table, w.bindings)
	}
	list := w.routes.list
	w.mu.Unlock()
	for _, r := range list {
		if rest, ok := strings.CutPrefix(url, r.prefix); ok && (rest == "" || rest[0] == '/' || rest[0] == '?') {
			return r
		}
	}
	return route{}
}

// exchange is one request. All of its claims about a database have the same position, so an answer to any of them implies all.
type exchange struct {
	w     *Witness
	sent  map[string]sentClaim // by id
	texts map[claimKey]string
}

type sentClaim struct {
	storecheck.Claim
	endpoint string
	// entries is the database's count when the claim was made.
	entries uint64
}

type claimKey struct {
	id       string
	database int
	recovery bool
}

// claim returns the value of storecheck.Header for one of a route's databases, or "" if that is not bound.
func (x *exchange) claim(r route, database int, recovery bool) string {
	key := claimKey{r.ids[database], database, recovery}
	if text, made := x.texts[key]; made || key.id == "" {
		return text
	}
	if x.sent == nil {
		x.sent, x.texts = map[string]sentClaim{}, map[claimKey]string{}
	}
	c, made := x.sent[key.id]
	if !made {
		c = x.w.claimOf(key.id)
		c.endpoint = r.endpoints[database]
		x.sent[key.id] = c
	}
	c.Database, c.Recovery = key.database, key.recovery
	x.texts[key] = c.String()
	return x.texts[key]
}

func (w *Witness) claimOf(id string) sentClaim {
	w.mu.Lock()
	defer w.mu.Unlock()
	d := w.known[id]
	if d == nil {
		return sentClaim{Claim: storecheck.Claim{Position: storecheck.Position{ID: id}}}
	}
	return sentClaim{Claim: storecheck.Claim{Position: d.position, Challenges: slices.Collect(maps.Keys(d.met))}, entries: d.entries}
}

var (
	errReplaced   = errors.New("the participant answered from a database that a recovery has since replaced")
	errSuperseded = errors.New("a process of the participant has connected to its database meanwhile, so the answer may be from another copy")
)

// accept learns from an answer, unless it must not be used.
func (w *Witness) accept(sent sentClaim, answer storecheck.Position) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch d := w.known[answer.ID]; {
	case d == nil:
		return nil
	case d.entries != sent.entries:
		return errSuperseded
	case answer.Generation < d.position.Generation:
		return errReplaced
	}
	w.replace(sent.Position, answer)
	return nil
}

// end learns from the answers. It reports whether it has met a challenge, so that a repeat of the request can succeed.
func (x *exchange) end(ctx context.Context, answers []string) (again bool, _ error) {
	for _, text := range answers {
		answer, err := storecheck.ParseClaim(text)
		if err != nil {
			return false, fmt.Errorf("the participant's answer: %w", err)
		}
		sent, asked := x.sent[answer.ID]
		if !asked {
			continue
		}
		if err := x.w.accept(sent, answer.Position); err != nil {
			return false, err
		}
		for _, challenge := range answer.Challenges {
			met, err := x.w.meet(ctx, answer.ID, sent.endpoint, challenge)
			if err != nil {
				return false, err
			}
			again = again || met
		}
	}
	return again, nil
}

// attemptsMax allows for a challenge, and for several coordinators that meet it at the same time.
const attemptsMax = 5

// run sends a request, and repeats it after a challenge or a superseded answer.
func (w *Witness) run(ctx context.Context, send func(*exchange) (answers []string, _ error)) error {
	w.catchUp(ctx)
	for attempt := 1; ; attempt++ {
		x := &exchange{w: w}
		answers, err := send(x)
		if err != nil {
			return err
		}
		again, err := x.end(ctx, answers)
		if repeat := again || errors.Is(err, errSuperseded); !repeat || attempt == attemptsMax {
			return err
		}
	}
}

// Send implements invoke.Witness.
func (w *Witness) Send(ctx context.Context, send func(claim func(*engine.Call) string) (answers []string, _ error)) error {
	return w.run(ctx, func(x *exchange) ([]string, error) {
		return send(func(c *engine.Call) string {
			r := w.routeOf(c.URL)
			if len(r.ids) == 0 {
				return ""
			}
			return x.claim(r, slot.ShardOf(c.AccountSlot, len(r.ids)), c.Recovery)
		})
	})
}

type recoveryKey struct{}

// ForRecovery marks the requests of a context as those of a recovery, which a database that is being recovered serves.
func ForRecovery(ctx context.Context) context.Context {
	return context.WithValue(ctx, recoveryKey{}, true)
}

// Transport adds claims to the requests of next. They must be safe to repeat.
func (w *Witness) Transport(next http.RoundTripper) http.RoundTripper { return transport{w, next} }

type transport struct {
	w    *Witness
	next http.RoundTripper
}

// RoundTrip implements http.RoundTripper.
func (t transport) RoundTrip(original *http.Request) (response *http.Response, _ error) {
	ctx, r := original.Context(), t.w.routeOf(original.URL.String())
	err := t.w.run(ctx, func(x *exchange) (_ []string, err error) {
		request := original.Clone(ctx)
		request.Close = request.Close || ctx.Value(ownConnectionKey{}) != nil
		if response != nil {
			if err = response.Body.Close(); err == nil && original.GetBody != nil {
				request.Body, err = original.GetBody()
			}
			if response = nil; err != nil {
				return nil, err
			}
		}
		for i, id := range r.ids {
			if id != "" && (r.only < 0 || r.only == i) {
				request.Header.Add(storecheck.Header, x.claim(r, i, ctx.Value(recoveryKey{}) != nil))
			}
		}
		if r.grpc != "" {
			response, err = t.w.RouteOverGRPC(r.grpc, request)
		} else {
			response, err = t.next.RoundTrip(request)
		}
		if err != nil {
			return nil, err
		}
		return response.Header.Values(storecheck.Header), nil
	})
	if err != nil && response != nil {
		return nil, errors.Join(err, response.Body.Close())
	}
	return response, err
}
