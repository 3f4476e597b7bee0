package sidecar

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/api/apipb"
	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/participants/internal/testdb"
	"github.com/lockstep-tx/lockstep/region/plans"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/sqlrows"
)

// regions stands in for the coordinators of two regions. East is the home of every account.
type regions struct {
	t     *testing.T
	sites [2]atomic.Pointer[site]
	gids  atomic.Int64
	// loseAnswers makes Execute fail after its commit.
	loseAnswers atomic.Bool
}

func (r *regions) east() *site   { return r.sites[0].Load() }
func (r *regions) west() *site   { return r.sites[1].Load() }
func (r *regions) both() []*site { return []*site{r.east(), r.west()} }

func startRegions(t *testing.T, text string, east, west database) *regions {
	t.Helper()
	r := &regions{t: t}
	r.start(0, east, text)
	r.start(1, west, text)
	return r
}

// adoptedRegions runs a schema in both regions, and adopts east's rows.
func adoptedRegions(t *testing.T, create testdb.Create, text, rows string, schema ...string) *regions {
	t.Helper()
	r := startRegions(t, text, newDatabase(t, create, append(schema, rows)...), newDatabase(t, create, schema...))
	r.adopt()
	return r
}

func (r *regions) start(i int, d database, text string) {
	r.t.Helper()
	s, err := d.start(text, Options{Name: "own", Coordinator: r})
	must(r.t, err)
	r.sites[i].Store(s)
}

func (r *regions) exec(statements ...string) {
	r.t.Helper()
	for _, s := range r.both() {
		s.exec(statements...)
	}
}

func (r *regions) deploy(text string) {
	r.t.Helper()
	for i, s := range r.both() {
		r.start(i, s.database, text)
	}
}

func (s *site) send(route, body string, headers ...string) *httptest.ResponseRecorder {
	method, path, _ := strings.Cut(route, " ")
	w, r := httptest.NewRecorder(), httptest.NewRequest(method, path, strings.NewReader(body))
	for pair := range slices.Chunk(headers, 2) {
		r.Header.Set(pair[0], pair[1])
	}
	s.handler.ServeHTTP(w, r)
	return w
}

// deliver returns the receiver's answer.
func deliver(from, to *site) string {
	return to.send("POST "+protocol.Definitions, from.send("GET "+protocol.AllDefinitions, "").Body.String()).Body.String()
}

func (r *regions) adopt() {
	r.t.Helper()
	r.east().want("POST /adoption", "", 200, "")
	contains(r.t, deliver(r.east(), r.west()), `"failed":{}`)
}

func contains(t *testing.T, got any, want ...string) {
	t.Helper()
	for _, text := range want {
		if !strings.Contains(fmt.Sprint(got), text) {
			t.Fatalf("%v\nlacks %q", got, text)
		}
	}
}

// step is a planned branch.
type step struct{ gid, name, account, payload string }

func (r *regions) plan(name, account, payload string) (step, error) {
	made, err := r.east().plan(r.t.Context(), branch.PlanRequest{Name: name, Payload: []byte(payload)})
	if err != nil {
		return step{}, err
	}
	with, err := plans.Attach([]byte(payload), made)
	return step{fmt.Sprint("g", r.gids.Add(1)), name, account, string(with)}, err
}

func (r *regions) step(name, account string, amount any) step {
	r.t.Helper()
	b, err := r.plan(name, account, fmt.Sprintf(`{"account":%q,"amount":%v}`, account, amount))
	must(r.t, err)
	return b
}

func (b step) send(s *site, op string) *httptest.ResponseRecorder {
	return s.send(callRoute(b.gid, b.name, op), b.payload, "Lockstep-Slot", fmt.Sprint(barrier.SlotOf(b.gid)), "Lockstep-Epoch", "1",
		"Lockstep-Account-Slot", fmt.Sprint(barrier.SlotOf(b.account)), "Lockstep-Account-Epoch", "1", "Lockstep-Durability", "global")
}

func (b step) succeeds(s *site, ops ...string) step {
	s.t.Helper()
	for _, op := range ops {
		if w := b.send(s, op); w.Code != 200 {
			s.t.Fatalf("%s of %s: %d %s", op, b.payload, w.Code, w.Body)
		}
	}
	return b
}

func (b step) isRefused(s *site, cause string) {
	s.t.Helper()
	if w := b.send(s, "try"); w.Code != 409 || w.Header().Get(protocol.CauseHeader) != cause {
		s.t.Fatalf("try of %s: %d %s %v, want %s", b.payload, w.Code, w.Body, w.Header(), cause)
	}
}

func (r *regions) commit(name, account string, amount any) {
	r.t.Helper()
	r.step(name, account, amount).succeeds(r.east(), "try", "confirm").succeeds(r.west(), "apply")
}

// run repeats a failed call, as a coordinator does.
func (r *regions) run(ctx context.Context, b step) (client.State, error) {
	for i, op := range []string{"try", "confirm", "apply"} {
		w := b.send(r.sites[i/2].Load(), op)
		for w.Code >= 500 && ctx.Err() == nil {
			w = b.send(r.sites[i/2].Load(), op)
		}
		if w.Code == 409 && op == "try" {
			return aborting{cause: w.Header().Get(protocol.CauseHeader), reason: w.Body.String()}.Execute(ctx, client.Tx{}, client.Settled)
		} else if w.Code != 200 {
			return client.State{}, fmt.Errorf("%s: %d %s", op, w.Code, w.Body)
		}
	}
	return client.State{Transaction: &apipb.Transaction{Phase: apipb.Phase_PHASE_COMMITTED}}, nil
}

func (r *regions) Execute(ctx context.Context, tx client.Tx, _ client.Until) (client.State, error) {
	only := tx.Branches[0]
	b, err := r.plan(strings.TrimSuffix(strings.TrimPrefix(only.Try, "lockstep://own/"), "/try"), only.Account, string(only.Payload))
	if err != nil {
		return client.State{}, err
	}
	if _, _, err := r.west().accounts.Read(ctx, only.Account); errors.Is(err, sql.ErrNoRows) {
		deliver(r.east(), r.west())
	}
	outcome, err := r.run(ctx, b)
	if r.loseAnswers.Load() {
		return client.State{}, errors.New("the answer was lost")
	}
	return outcome, err
}

func (r *regions) Read(_ context.Context, request *client.ReadRequest) (values []*client.AccountValue, _ error) {
	id := request.GetAccounts()[0]
	for i, name := range []string{"east", "west"} {
		var states map[string]json.RawMessage
		if err := json.Unmarshal(r.sites[i].Load().send("POST /lockstep/read", fmt.Sprintf("[%q]", id)).Body.Bytes(), &states); err != nil {
			return nil, err
		}
		if i == 0 || request.GetEveryRegion() {
			values = append(values, &client.AccountValue{Region: name, Value: states[id]})
		}
	}
	return values, nil
}

// query returns the rows as the driver spells them.
func (d database) query(query string) string {
	d.t.Helper()
	var lines []string
	must(d.t, sqlrows.Each(d.t.Context(), d.db, portableTypes[d.dialect.Dialect].Replace(query), nil, func(rows *sql.Rows) error {
		names, err := rows.Columns()
		must(d.t, err)
		var targets []any
		for range names {
			targets = append(targets, new(sql.NullString))
		}
		must(d.t, rows.Scan(targets...))
		lines = append(lines, joinEach(targets, " ", func(target any) string {
			if value := target.(*sql.NullString); value.Valid {
				return value.String
			}
			return "NULL"
		}))
		return nil
	}))
	return strings.Join(lines, "; ")
}

func (d database) has(query, want string) {
	d.t.Helper()
	if got := d.query(query); got != want {
		d.t.Fatalf("%s\n got %s\nwant %s", query, got, want)
	}
}

func (r *regions) have(query, want string) {
	r.t.Helper()
	r.east().has(query, want)
	r.west().has(query, want)
}

func (s *site) hasNoDrift() string {
	s.t.Helper()
	summaries := s.want("GET /lockstep/check", "", 200, "settled")
	if strings.Contains(summaries, "differences") {
		s.t.Fatal(summaries)
	}
	return strings.ReplaceAll(summaries, `"adopting":true,`, "") // deliver acknowledges nothing.
}

func (r *regions) agree() {
	r.t.Helper()
	contains(r.t, r.west().hasNoDrift(), r.east().hasNoDrift())
}

func (s *site) mend(id, order string) *httptest.ResponseRecorder {
	return s.send("POST /lockstep/mend", fmt.Sprintf(`{"account":%q,%s}`, id, order), "Lockstep-Account-Slot", fmt.Sprint(barrier.SlotOf(id)), "Lockstep-Account-Epoch", "1")
}

func (s *site) repair(id string) {
	s.t.Helper()
	contains(s.t, s.mend(id, `"do":"row"`).Body, `"after"`)
}

func (d database) findings(text string) string {
	d.t.Helper()
	c, err := parse([]byte(text))
	must(d.t, err)
	found, err := Check(d.t.Context(), c, d.db, d.dialect)
	must(d.t, err)
	return joinEach(found, "\n", func(f Finding) string { return f.Severity.String() + ": " + f.Text })
}

// refuses checks both the command and the start.
func (d database) refuses(text string, want ...string) {
	d.t.Helper()
	contains(d.t, d.findings(text), append(want, "error: ")...)
	_, err := d.start(text, Options{})
	contains(d.t, err, want...)
}

func (s *site) guard(remove bool) {
	s.t.Helper()
	statements, err := GuardStatements(s.t.Context(), s.config, s.db, s.dialect, remove)
	must(s.t, err)
	s.exec(statements...)
}
