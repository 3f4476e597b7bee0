package balance

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/core"
	"github.com/lockstep-tx/lockstep/participants/payment/apitest"
	"github.com/lockstep-tx/lockstep/participants/sqldb"
	"github.com/lockstep-tx/lockstep/region/format"
)

// fault is what the fake coordinator does to a transaction after its tries.
type fault int

const (
	noFault fault = iota
	stall
	timeOut
	loseAnswer
	operatorAborts
	refusesAsDuplicate
)

// fixture is a service on SQLite with a fake coordinator that calls its branches directly.
type fixture struct {
	t        testing.TB
	service  *Service
	handler  http.Handler
	document *apitest.Document

	mu      sync.Mutex
	states  map[string]client.State
	commits []client.Tx
	// inject chooses the fault for each execution of an undecided transaction.
	inject func(core.Event) fault
	// edit changes the result of a read.
	edit  func(*client.AccountValue)
	skew  time.Duration
	epoch int64
	// format is the deployment's data format. bodies has each transaction as it was first submitted.
	format uint32
	bodies map[string]string
	// slotEpoch is the epoch that reads and transactions report.
	slotEpoch int64
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func emptyFixture(t testing.TB) *fixture {
	db, d, err := sqldb.Open(t.Context(), "sqlite:"+filepath.Join(t.TempDir(), "db"))
	must(t, err)
	t.Cleanup(func() { must(t, db.Close()) })
	must(t, barrier.MigrateSchema(t.Context(), db, d.Dialect, ""))
	b, err := barrier.New(db, d.Dialect, barrier.Options{})
	must(t, err)
	p := branch.New(b, branch.Options{Timeout: time.Minute})
	t.Cleanup(p.Close)
	f := &fixture{t: t, epoch: 1, states: map[string]client.State{}, bodies: map[string]string{}}
	if strings.HasPrefix(t.Name(), "TestStamp") {
		f.format = core.CompactFormat
	}
	f.service, err = New(t.Context(), Options{Format: format.Shop}, "payments", p, f, slog.New(slog.DiscardHandler))
	must(t, err)
	if f.format != 0 {
		must(t, f.service.markFormat(t.Context(), core.CompactFormat))
	}
	f.service.pause = func() {}
	f.handler = f.service.Handler()
	f.document, err = apitest.Parse(f.send("GET /v1/openapi.json", "").Body.Bytes())
	must(t, err)
	return f
}

// newFixture opens the buyers ann and bob with 1,000 each, the merchant shop, and 10 books.
func newFixture(t testing.TB) *fixture {
	f := emptyFixture(t)
	for _, body := range []string{`"buyer","id":"ann","balance":1000`, `"buyer","id":"bob","balance":1000`, `"merchant","id":"shop"`, `"article","id":"book","balance":10`} {
		f.want("POST /accounts", `{"kind":`+body+`}`, 204, "")
	}
	return f
}

func (f *fixture) call(tx client.Tx, op string) error {
	for _, b := range tx.Branches {
		path := strings.TrimSuffix(strings.TrimPrefix(b.Try, "lockstep://payments"), "try") + op
		call := &barrier.Call{TransType: "tcc", Gid: tx.Gid, BranchID: b.ID, Op: op,
			Fence: barrier.Fence{Slot: barrier.SlotOf(tx.Gid), Epoch: f.epoch}, Account: barrier.Fence{Slot: barrier.SlotOf(b.Account), Epoch: f.epoch}}
		if err := f.service.participant.Call(f.t.Context(), path, call, b.Payload); err != nil {
			return err
		}
	}
	return nil
}

func (f *fixture) Execute(_ context.Context, tx client.Tx, _ client.Until) (client.State, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if _, known := f.states[tx.Gid]; !known {
		f.bodies[tx.Gid] = core.Digest(tx.Branches)
	} else if f.bodies[tx.Gid] != core.Digest(tx.Branches) {
		return client.State{}, status.Error(codes.AlreadyExists, "the gid was used with another body")
	}
	if f.states[tx.Gid].Ended() {
		return f.states[tx.Gid], nil
	}
	var first core.Posting
	must(f.t, json.Unmarshal(tx.Branches[0].Payload, &first))
	injected, refused := noFault, f.call(tx, barrier.OpTry)
	if f.inject != nil {
		injected = f.inject(*first.Event)
	}
	if injected == timeOut {
		refused = errors.New("Timeout after 35 seconds")
	}
	if injected == operatorAborts {
		refused = errors.New("operator: ticket 1")
	}
	if injected == refusesAsDuplicate {
		refused = core.Refusal("duplicate_refund")
	}
	const running, committed, aborted = 2, 5, 6
	var state client.State
	must(f.t, json.Unmarshal(fmt.Appendf(nil, `{"gid":%q,"phase":%d}`, tx.Gid, running), &state))
	state.Epoch = f.slotEpoch
	state.BegunAt = time.Now().Add(f.skew).UnixMilli()
	switch {
	case injected == stall:
	case refused != nil:
		must(f.t, f.call(tx, barrier.OpCancel))
		state.Phase, state.Reason, state.DecidedAt = aborted, refused.Error(), state.BegunAt
		state.Labels = map[string]string{"lockstep.abort_cause": barrier.CauseOf(refused)} // An injected refusal has none, as from an older release.
	default:
		must(f.t, f.call(tx, barrier.OpConfirm))
		state.Phase, state.DecidedAt, f.commits = committed, state.BegunAt, append(f.commits, tx)
	}
	if f.states[tx.Gid] = state; injected == loseAnswer {
		return client.State{}, status.Error(codes.Unavailable, "read tcp 127.0.0.1:36790: connection reset")
	}
	return state, nil
}

func (f *fixture) Get(_ context.Context, gid string) (client.State, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if state, known := f.states[gid]; known {
		return state, nil
	}
	return client.State{}, status.Error(codes.NotFound, "unknown")
}

func (f *fixture) Read(_ context.Context, in *client.ReadRequest) (values []*client.AccountValue, err error) {
	var found map[string]json.RawMessage
	err = json.Unmarshal(f.send("POST /lockstep/read", string(core.Encode(in.Accounts))).Body.Bytes(), &found)
	for _, id := range in.Accounts {
		values = append(values, &client.AccountValue{Account: id, Region: "east", Value: found[id], Format: f.format, Epoch: f.slotEpoch})
		if f.edit != nil {
			f.edit(values[len(values)-1])
		}
	}
	return values, err
}

// onPayments injects a fault into the next n executions of payments and refunds.
func (f *fixture) onPayments(injected fault, n int) {
	f.inject = func(e core.Event) fault {
		if !e.MovesMoney() || n == 0 {
			return noFault
		}
		n--
		return injected
	}
}

// send takes headers as "Name: value". It checks exchanges with the public routes against the OpenAPI document.
func (f *fixture) send(route, body string, headers ...string) *httptest.ResponseRecorder {
	f.t.Helper()
	method, path, _ := strings.Cut(route, " ")
	w, r := httptest.NewRecorder(), httptest.NewRequest(method, path, strings.NewReader(body))
	if strings.HasPrefix(route, pay) || route == reverse {
		r.Header.Set("Prefer", "wait=30")
	}
	for _, h := range headers {
		name, value, _ := strings.Cut(h, ": ")
		r.Header.Set(name, value)
	}
	f.handler.ServeHTTP(w, r)
	if f.document != nil && !strings.HasPrefix(path, "/lockstep/") && r.URL.Path != "/balances" {
		_, err := f.document.Check(apitest.Exchange{Method: method, Path: path, RequestHeader: r.Header, RequestBody: []byte(body), Status: w.Code, Header: w.Header(), Body: w.Body.Bytes()})
		must(f.t, err)
	}
	return w
}

func (f *fixture) want(route, body string, status int, text string, headers ...string) string {
	f.t.Helper()
	w := f.send(route, body, headers...)
	if w.Code != status || !strings.Contains(w.Body.String(), text) {
		f.t.Fatalf("%s %s: %d %s, want %d with %q", route, body, w.Code, w.Body, status, text)
	}
	return w.Body.String()
}

// twice also requires that a repeat gets the same answer.
func (f *fixture) twice(route, body string, status int, text string, headers ...string) {
	f.t.Helper()
	f.want(route, body, status, f.want(route, body, status, text, headers...), headers...)
}

// settle runs follow-ups until none is due.
func (f *fixture) settle() {
	f.t.Helper()
	var due map[string]bool
	for range 10 {
		var err error
		if due, err = f.service.settleOnce(f.t.Context(), due); err == nil && len(due) == 0 {
			return
		}
		must(f.t, err)
	}
	f.t.Fatalf("still due: %v", due)
}

func (f *fixture) counted(spent, refunded, freeBooks int64) {
	f.t.Helper()
	r, err := f.service.state(f.t.Context(), nil)
	must(f.t, err)
	if !r.Settled || len(r.Faults) > 0 || r.Buyer.Spent != spent || r.Buyer.Refunded != refunded || r.Inventory.Articles[0].Free != freeBooks {
		f.t.Fatalf("%s, want %d spent, %d refunded and %d free", core.Encode(r), spent, refunded, freeBooks)
	}
}
