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
	// only is the number of the one database that the prefix names, or -1.
	only int
}

func newRoutes(table *registry.Table, bindings map[Site]Binding) *routes {
	r := &routes{table: table}
	for _, p := range table.All() {
		for region, endpoint := range p.Endpoints {
			databases := p.Databases()
			ids := make([]string, len(databases))
			for i, d := range databases {
				ids[i] = bindings[Site{region, d.Name}].ID
				if len(databases) > 1 {
					r.list = append(r.list, route{d.Endpoints[region], ids, i})
				}
			}
			r.list = append(r.list, route{strings.TrimSuffix(endpoint, "/"), ids, -1})
		}
	}
	slices.SortStableFunc(r.list, func(a, b route) int { return len(b.prefix) - len(a.prefix) })
	return r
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

// exchange is one HTTP request. All of its claims about a database have the same position, so an answer to any of them implies all.
type exchange struct {
	w     *Witness
	sent  map[string]storecheck.Claim // by id
	texts map[claimKey]string
}

type claimKey struct {
	id       string
	database int
	recovery bool
}

// claim returns the value of storecheck.Header, or "" for a database that is not bound.
func (x *exchange) claim(key claimKey) string {
	if text, made := x.texts[key]; made || key.id == "" {
		return text
	}
	if x.sent == nil {
		x.sent, x.texts = map[string]storecheck.Claim{}, map[claimKey]string{}
	}
	c, made := x.sent[key.id]
	if !made {
		c = x.w.claimOf(key.id)
		x.sent[key.id] = c
	}
	c.Database, c.Recovery = key.database, key.recovery
	x.texts[key] = c.String()
	return x.texts[key]
}

func (w *Witness) claimOf(id string) storecheck.Claim {
	w.mu.Lock()
	defer w.mu.Unlock()
	d := w.known[id]
	if d == nil {
		return storecheck.Claim{Position: storecheck.Position{ID: id}}
	}
	return storecheck.Claim{Position: d.position, Challenges: slices.Collect(maps.Keys(d.met))}
}

var errReplaced = errors.New("the participant answered from a database that a recovery has since replaced")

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
		x.w.mu.Lock()
		x.w.replace(sent.Position, answer.Position)
		x.w.mu.Unlock()
		if answer.Generation < x.w.Position(answer.ID).Generation {
			return false, errReplaced
		}
		for _, challenge := range answer.Challenges {
			if err := x.w.meet(ctx, answer.ID, challenge); err != nil {
				return false, err
			}
			again = true
		}
	}
	return again, nil
}

// run sends a request, and repeats it once after a challenge.
func (w *Witness) run(ctx context.Context, send func(*exchange) (answers []string, _ error)) error {
	for attempt := 1; ; attempt++ {
		x := &exchange{w: w}
		answers, err := send(x)
		if err != nil {
			return err
		}
		if again, err := x.end(ctx, answers); err != nil || !again || attempt == 2 {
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
			database := slot.ShardOf(c.AccountSlot, len(r.ids))
			return x.claim(claimKey{r.ids[database], database, c.Recovery})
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
				request.Header.Add(storecheck.Header, x.claim(claimKey{id, i, ctx.Value(recoveryKey{}) != nil}))
			}
		}
		if response, err = t.next.RoundTrip(request); err != nil {
			return nil, err
		}
		return response.Header.Values(storecheck.Header), nil
	})
	if err != nil && response != nil {
		return nil, errors.Join(err, response.Body.Close())
	}
	return response, err
}
