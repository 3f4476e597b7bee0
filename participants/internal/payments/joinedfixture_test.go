package payments

import (
	"bytes"
	"cmp"
	"context"
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/lockstep-tx/lockstep/coordinator/api/apipb"
	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/participants/internal/channel"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/balance"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/messages"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
	api "github.com/lockstep-tx/lockstep/participants/payment"
	"github.com/lockstep-tx/lockstep/region/reconcile/channelfile"
)

// joinedFixture is fixture with balances. It is the coordinator of both participants. The buyer ann has 10,000.
type joinedFixture struct {
	*fixture
	kits map[string]*branch.Participant

	txMu    sync.Mutex
	states  map[string]client.State
	bodies  map[string]string
	commits []client.Tx
	formats map[string]uint32
	// west is a second region's answer to every question, if it is set. failed names a region that was failed over.
	west        *client.AccountValue
	failed      string
	arbiterDown bool
	// unreadable is a kind of account whose home does not answer.
	unreadable string
	// commitDelay lets concurrent callers read before the first of them has committed.
	commitDelay time.Duration
	// momentMS replaces the real clock of the balances and their coordinator, once it is set.
	momentMS atomic.Int64
}

func newJoined(t *testing.T, beforeJoining ...func(*joinedFixture)) *joinedFixture {
	t.Parallel()
	return openJoined(t, beforeJoining...)
}

func openJoined(t *testing.T, beforeJoining ...func(*joinedFixture)) *joinedFixture {
	f := &joinedFixture{
		fixture: &fixture{t: t, key: keyOf("merchant"), world: &world{orders: map[string]*fakeOrder{}, refunds: map[string]int64{}}},
		states:  map[string]client.State{}, bodies: map[string]string{}, formats: map[string]uint32{"payments": 3},
	}
	f.moveToEmptyRegion()
	f.private("POST /accounts", `{"kind":"buyer","id":"ann","balance":10000}`, 204, "")
	f.private("POST /accounts", `{"kind":"article","id":"book","balance":1000}`, 204, "")
	for _, step := range beforeJoining {
		step(f)
	}
	// Balance payments use the real clock. This one starts at noon of the next day in Shanghai, unless the test has set it.
	f.clockMS.CompareAndSwap(0, time.Now().Add(9*time.Hour).Truncate(24*time.Hour).Add(28*time.Hour).UnixMilli())
	f.formats = map[string]uint32{"payments": 6, "gateway": 2}
	f.configure("")
	f.addMerchant("shop", `,"top_ups":true`)
	return f
}

const statementLayout = `{channel: any, source: {url: /}, kind: business, format: csv, amount: minor, currency: CNY, time: unix, zone: Asia/Shanghai, day_cut: "00:00",
  trailer: {begins: "T,", fields: {count: {column: 2}, sum: {column: 3}}},
  fields: {payment: {column: 1}, amount: {column: 2}, time: {column: 3}, state: {column: 4}}, states: {OK: paid}, name: '^(?P<day>\d{8})\.csv$', signature: {type: none}}`

func (f *joinedFixture) moveToEmptyRegion() {
	t, log := f.t, slog.New(slog.DiscardHandler)
	f.kits = map[string]*branch.Participant{"payments": newKit(t), "gateway": newKit(t)}
	path := filepath.Join(t.TempDir(), "mapping.yaml")
	must(t, os.WriteFile(path, []byte(statementLayout), 0o600))
	mapping, err := channelfile.LoadMapping(path)
	must(t, err)
	c := Config{Name: "gateway", Coordinator: f, Log: log, SigningKey: func() ed25519.PrivateKey { return keyOf("gateway") },
		Channels: map[string]channel.Channel{}, Mappings: map[string]*channelfile.Mapping{}}
	for name, kind := range map[string]channel.Kind{"cheap": channel.Card, "dear": channel.Card, "wechat": channel.WeChat} {
		c.Channels[name], c.Mappings[name] = fakeChannel{f.world, name, kind}, mapping
	}
	f.Service, err = Open(t.Context(), c,
		func(o balance.Options) (*balance.Service, error) {
			return balance.New(t.Context(), o, "payments", f.kits["payments"], f, log)
		},
		func() (*branch.Participant, error) { return f.kits["gateway"], nil })
	must(t, err)
	f.operator("POST /lockstep/format", `{"version":2}`, 200, "")
	started := f.Service
	t.Cleanup(func() { started.Wait(context.Background()) })
	f.store.Time = func() time.Time { return time.UnixMilli(f.clockMS.Load()) }
	f.Balances.Time = f.balanceTime
}

func (f *joinedFixture) balanceTime() time.Time {
	return time.UnixMilli(cmp.Or(f.momentMS.Load(), time.Now().UnixMilli()))
}

func (f *joinedFixture) callBranches(tx client.Tx, op string, branches ...client.Branch) error {
	for _, b := range branches {
		name, path, _ := strings.Cut(strings.TrimPrefix(b.Try, "lockstep://"), "/")
		call := &barrier.Call{TransType: "tcc", Gid: tx.Gid, BranchID: b.ID, Op: op, Global: tx.Options.Durability == client.Global,
			Fence: barrier.Fence{Slot: barrier.SlotOf(tx.Gid), Epoch: 1}, Account: barrier.Fence{Slot: barrier.SlotOf(b.Account), Epoch: 1}}
		if err := f.kits[name].Call(context.Background(), "/"+strings.TrimSuffix(path, "try")+op, call, b.Payload); err != nil {
			return err
		}
	}
	return nil
}

// replay posts the committed branches that match in the current region.
func (f *joinedFixture) replay(match func(client.Branch) bool) {
	for _, tx := range f.commits {
		for _, b := range tx.Branches {
			if match(b) {
				must(f.t, errors.Join(f.callBranches(tx, barrier.OpTry, b), f.callBranches(tx, barrier.OpConfirm, b)))
			}
		}
	}
}

func (f *joinedFixture) Execute(_ context.Context, tx client.Tx, _ client.Until) (client.State, error) {
	if err := checkSize(tx); err != nil {
		return client.State{}, err
	}
	time.Sleep(f.commitDelay)
	f.txMu.Lock()
	defer f.txMu.Unlock()
	body := string(store.Encode(tx.Branches))
	switch state, known := f.states[tx.Gid]; {
	case known && f.bodies[tx.Gid] != body:
		return client.State{}, status.Error(codes.AlreadyExists, "another body")
	case known:
		return state, nil
	case f.arbiterDown && tx.Options.Durability == client.Global:
		return client.State{}, status.Error(codes.PermissionDenied, "no arbiter")
	}
	end, state := barrier.OpConfirm, &apipb.Transaction{Gid: tx.Gid, Phase: apipb.Phase_PHASE_COMMITTED, BegunAt: f.balanceTime().UnixMilli(), DecidedAt: f.balanceTime().UnixMilli()}
	if err := f.callBranches(tx, barrier.OpTry, tx.Branches...); err != nil {
		end, state.Phase, state.Reason = barrier.OpCancel, apipb.Phase_PHASE_ABORTED, err.Error()
		state.Labels = map[string]string{"lockstep.abort_cause": barrier.CauseOf(err)}
	} else {
		f.commits = append(f.commits, tx)
	}
	f.states[tx.Gid], f.bodies[tx.Gid] = client.State{Transaction: state}, body
	return f.states[tx.Gid], f.callBranches(tx, end, tx.Branches...)
}

func (f *joinedFixture) Get(_ context.Context, gid string) (client.State, error) {
	f.txMu.Lock()
	defer f.txMu.Unlock()
	if state, known := f.states[gid]; known {
		return state, nil
	}
	return client.State{}, status.Error(codes.NotFound, "unknown")
}

func (f *joinedFixture) Read(_ context.Context, in *client.ReadRequest) (values []*client.AccountValue, _ error) {
	if f.unreadable != "" && strings.HasPrefix(in.Accounts[0], f.unreadable) {
		return nil, status.Error(codes.Unavailable, "no answer")
	}
	handler := f.Handler
	if in.Participant == "payments" {
		handler = f.Balances.Handler
	}
	var found map[string]json.RawMessage
	err := json.Unmarshal(serve(handler(), httptest.NewRequest("POST", "/lockstep/read", bytes.NewReader(store.Encode(in.Accounts)))).Body.Bytes(), &found)
	for _, id := range in.Accounts {
		values = append(values, &client.AccountValue{Account: id, Region: "east", Value: found[id], Format: f.formats[in.Participant], FailedRegion: f.failed})
		if in.EveryRegion && f.west != nil {
			values = append(values, &client.AccountValue{Account: id, Region: "west", Value: f.west.Value, Error: f.west.Error})
		}
	}
	return values, err
}

func (f *joinedFixture) sendPrivate(route, body string) *httptest.ResponseRecorder {
	method, path, _ := strings.Cut(route, " ")
	r := httptest.NewRequest(method, path, strings.NewReader(body))
	r.Header.Set("Prefer", "wait=30")
	return operatorContract().serve(f.t, f.JoinedHandler(), r)
}

func (f *joinedFixture) private(route, body string, status int, text string) string {
	f.t.Helper()
	return f.check(route+" "+body, f.sendPrivate(route, body), status, text)
}

func fromBalance(orderNo string, amount int, more string) string {
	return fmt.Sprintf(`{"merchant":"shop","order_no":%q,"buyer":"ann","amount":%d,"items":[{"sku":"book","n":1}]%s}`, orderNo, amount, more)
}

func refundBalance(orderNo string) string {
	return pay + "/" + api.PaymentID("shop", orderNo) + "/refunds"
}

// booked runs the background work, and compares the books in CNY.
func (f *joinedFixture) booked(want map[string]int64) {
	f.t.Helper()
	for range 2 {
		_, err := f.books.BookOnce(f.t.Context())
		must(f.t, err)
		f.after(0)
	}
	r, err := f.audit(f.t.Context())
	must(f.t, err)
	got := map[string]int64{}
	for account, byCurrency := range r.Balances {
		got[account] = byCurrency["CNY"]
	}
	equal(f.t, "faults", r.Faults, []string{})
	equal(f.t, "books", got, want)
}

func (f *joinedFixture) annHas(balance int) {
	f.t.Helper()
	f.private("GET /balances", "", 200, fmt.Sprintf(`"buyer ann":%d,`, balance))
}

// inbox is a subscriber that refuses the messages of one order.
type inbox struct {
	url     string
	mu      sync.Mutex
	refuses string
	got     []string
}

func newInbox(t *testing.T) *inbox {
	in := &inbox{}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		in.mu.Lock()
		defer in.mu.Unlock()
		var m messages.Message
		if err := json.NewDecoder(r.Body).Decode(&m); err != nil || m.OrderNo == in.refuses {
			w.WriteHeader(http.StatusBadRequest)
			return
		}
		in.got = append(in.got, fmt.Sprint(m.OrderNo, " ", m.Type, " ", m.Amount))
	}))
	t.Cleanup(server.Close)
	in.url = server.URL
	return in
}

func (in *inbox) refuse(orderNo string) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.refuses = orderNo
}

func (in *inbox) has(t *testing.T, want ...string) {
	t.Helper()
	in.mu.Lock()
	defer in.mu.Unlock()
	equal(t, "messages", slices.Sorted(slices.Values(in.got)), want)
}

func (f *joinedFixture) subscribe(more string) *inbox {
	in := newInbox(f.t)
	f.configure(fmt.Sprintf(`,"subscribers":{"points":{"url":%q}}%s`, in.url, more))
	return in
}
