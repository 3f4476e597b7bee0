package payments

import (
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/settings"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
	"github.com/lockstep-tx/lockstep/region/reconcile/channelfile"
)

// This file runs the seeded test; see docs/reference/testing.md.

var (
	modelSeed  = flag.Uint64("model.seed", 1, "the first seed of TestRandomRequestsMatchTheLedger")
	modelSeeds = flag.Uint64("model.seeds", defaultSeeds, "how many seeds it runs")
)

const (
	defaultSeeds = 2
	modelDays    = 3
)

func TestRandomRequestsMatchTheLedger(t *testing.T) {
	routes, completed := &routeCoverage{succeeded: map[string]bool{}}, 0
	t.Parallel()
	for seed := *modelSeed; seed < *modelSeed+*modelSeeds; seed++ {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			// Day end and the background jobs read the system's clock, which a bubble lets the test move too.
			synctest.Test(t, func(t *testing.T) {
				m := newModel(t, seed, routes)
				for day := range modelDays {
					m.playDay(day == 0)
				}
				m.play(m.endDueDay)
				completed++
			})
		})
		t.Run(fmt.Sprint("troubled days ", seed), func(t *testing.T) { playTroubledDays(t, seed) })
	}
	for route, hasSucceeded := range routes.succeeded {
		if !hasSucceeded && completed >= defaultSeeds && !t.Failed() {
			t.Errorf("%s is documented, but no step has sent it with success", route)
		}
	}
}

// The hosts of the requests.
const publicHost, privateHost = "public", "private"

// routeCoverage has the routes of the service's three OpenAPI documents.
type routeCoverage struct {
	loading   sync.Once
	mux       http.ServeMux
	succeeded map[string]bool
}

func (c *routeCoverage) load(m *model) {
	for _, source := range [][2]string{{publicHost, "/v1/openapi.json"}, {privateHost, "/v1/openapi.json"}, {privateHost, "/openapi.json"}} {
		var document struct{ Paths map[string]map[string]any }
		m.decode(serve(m.handlers[source[0]], httptest.NewRequest("GET", source[1], nil)), &document)
		equal(m.t, source[1]+" has routes", len(document.Paths) > 0, true)
		for path, methods := range document.Paths {
			delete(methods, "parameters")
			for method := range methods {
				pattern := strings.ToUpper(method) + " " + source[0] + path
				c.mux.Handle(pattern, http.NotFoundHandler())
				c.succeeded[pattern] = false
			}
		}
	}
}

// model sends each request to the service and to the ledger.
type model struct {
	ledger
	t        *testing.T
	f        *joinedFixture
	random   *rand.Rand
	handlers map[string]http.Handler
	routes   *routeCoverage

	orders  []*ledgerOrder
	caseIDs map[*statementLine]string
	// repeatable has the earlier requests that may be sent again.
	repeatable []func()
	step       int
	trace      []string
}

const modelLayout = `{channel: any, source: {url: /}, kind: business, format: csv, amount: minor, time: unix, zone: Asia/Shanghai, day_cut: "00:00",
  trailer: {begins: "T,", fields: {count: {column: 2}, sum: {column: 3}}}, states: {SALE: paid, REFUND: refund, FAILED: failed},
  fields: {state: {column: 1}, payment: {column: 2}, refund: {column: 3}, amount: {column: 4}, currency: {column: 5}, time: {column: 6}},
  name: '^(?P<day>\d{8})\.csv$', signature: {type: none}}`

func newModel(t *testing.T, seed uint64, routes *routeCoverage) *model {
	m := &model{t: t, random: rand.New(rand.NewPCG(seed, 0)), routes: routes, caseIDs: map[*statementLine]string{}}
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("steps:\n%s\nseed %d failed at step %d; repeat it with -model.seed %[2]d -model.seeds 1", strings.Join(m.trace, "\n"), seed, m.step)
		}
	})
	m.now = time.Date(2026, 11, 20, 9, 0, 0, 0, time.FixedZone("Shanghai", 8*60*60))
	openJoined(t, func(f *joinedFixture) {
		m.f = f
		m.advance(0)
	})
	m.handlers = map[string]http.Handler{publicHost: m.f.PublicHandler(), privateHost: m.f.JoinedHandler()}
	routes.loading.Do(func() { routes.load(m) })

	m.f.useModelLayout()
	m.f.bill = m.statement
	m.openAccounts()
	return m
}

func (f *joinedFixture) useModelLayout() {
	path := filepath.Join(f.t.TempDir(), "mapping.yaml")
	must(f.t, os.WriteFile(path, []byte(modelLayout), 0o600))
	mapping, err := channelfile.LoadMapping(path)
	must(f.t, err)
	for name := range f.Mappings {
		f.Mappings[name] = mapping
	}
}

// openAccounts starts from the fixture, which has opened ann before the upgrade. Steps open the other buyers.
func (m *model) openAccounts() {
	ann := &ledgerBuyer{name: "ann", currency: "CNY", isOpen: true, opening: 10_000}
	m.buyers = []*ledgerBuyer{ann, {name: "bo", currency: "CNY"}, {name: "cy", currency: "USD"}, {name: "di", currency: "USD"}}
	m.numbers = map[[3]string]usedNumber{}
	m.stock.Free = 1000
	m.creditBuyer(ann, ann.opening)
	m.post("brought_forward", ann.currency, ann.opening)
	m.changeSettings()
	for _, named := range [][2]string{{"shop", "CNY"}, {"tea.example", "CNY"}, {"cafe.example", "USD"}} {
		merchant := &ledgerMerchant{name: named[0], currency: named[1], unsettled: map[string]int64{}, payouts: map[string]int64{}, uncompared: map[string]bool{}}
		m.merchants = append(m.merchants, merchant)
		m.saveMerchant("PUT /merchants/"+merchant.name, merchant)
	}
}

func (m *model) advance(d time.Duration) {
	m.now = m.now.Add(d)
	time.Sleep(time.Until(m.now))
	m.f.clockMS.Store(m.now.UnixMilli())
	m.f.momentMS.Store(m.now.UnixMilli())
}

func (m *model) playDay(isFirst bool) {
	steps := m.shuffledSteps()
	dayEndAt := m.random.IntN(len(steps) / 5)
	for n, step := range steps {
		if n == dayEndAt && !isFirst {
			m.play(m.endDueDay)
		}
		m.play(step)
	}
	m.play(m.passNight)
}

func (m *model) play(step func()) {
	m.step++
	m.advance(2 * time.Second) // The settings are cached for one.
	lines, stock := len(m.lines), m.stock
	step()
	m.f.Wait(m.t.Context())
	for _, line := range m.lines[lines:] {
		m.distort(line)
	}
	m.compareBalances()
	if m.stock.Sold != stock.Sold {
		m.completeOrders()
	}
	if m.t.Failed() { // An answer does not follow its OpenAPI document.
		m.t.FailNow()
	}
}

// shuffledSteps returns a day's steps. Every day has every kind.
func (m *model) shuffledSteps() (steps []func()) {
	for _, kind := range []struct {
		count int
		step  func()
	}{
		{3, m.sendOpening}, {4, m.sendDeposit}, {2, m.sendWithdrawal}, {3, m.sendTransfer}, {2, m.sendStatus}, {2, m.sendRestock},
		{6, m.sendReservation}, {2, m.sendCancel}, {12, m.sendBalancePayment}, {5, m.sendBalanceRefund}, {2, m.sendReversal},
		{16, m.sendChannelPayment}, {7, m.continuePayment}, {2, m.sendClose}, {10, m.sendChannelRefund}, {1, m.resolveLostRefund},
		{2, m.changeSettings}, {4, m.changeMerchant}, {2, m.saveWhatWasRead}, {1, m.sendHold}, {5, m.sendAdjustment}, {7, m.sendCaseAction},
		{1, m.sendSettlement}, {1, m.sendDayEnd}, {1, m.sendRepairs}, {2, m.bookAndCompare}, {4, m.readOrder}, {1, m.readLists}, {14, m.repeatEarlier},
	} {
		for range kind.count {
			steps = append(steps, kind.step)
		}
	}
	m.random.Shuffle(len(steps), func(i, j int) { steps[i], steps[j] = steps[j], steps[i] })
	return steps
}

// repeatably sends a request now, and perhaps again in later steps.
func (m *model) repeatably(request func()) {
	m.repeatable = append(m.repeatable, request)
	request()
}

func (m *model) repeatEarlier() {
	if request := oneOf(m, m.repeatable...); request != nil {
		request()
	}
}

// oneOf returns the zero value if there is no choice.
func oneOf[T any](m *model, choices ...T) (none T) {
	if len(choices) == 0 {
		return none
	}
	return choices[m.random.IntN(len(choices))]
}

// oneWith usually chooses among those that suit a request, and sometimes among all.
func oneWith[T any](m *model, all []T, suits func(T) bool) T {
	suitable := slices.DeleteFunc(slices.Clone(all), func(choice T) bool { return !suits(choice) })
	if len(suitable) == 0 || m.oneIn(6) {
		return oneOf(m, all...)
	}
	return oneOf(m, suitable...)
}

func (m *model) oneIn(n int) bool { return m.random.IntN(n) == 0 }

func (m *model) someAmount() int64 { return 100 + m.random.Int64N(2900) }

// someNumber is often one that was used before.
func (m *model) someNumber() string {
	return oneOf(m, "n", fmt.Sprint("n", m.step), fmt.Sprint("n", m.step))
}

func (m *model) eitherName(merchant *ledgerMerchant) string {
	return oneOf(m, merchant.name, settings.MerchantID(merchant.name))
}

func (m *model) note(format string, args ...any) {
	m.trace = append(m.trace, fmt.Sprintf("%d: ", m.step)+fmt.Sprintf(format, args...))
}

type jsonBody map[string]any

// modelCall goes to the public address if it has a signer.
type modelCall struct {
	signer     *ledgerMerchant
	route, key string
	body       any
}

func (m *model) private(route string, body any, want verdict) *httptest.ResponseRecorder {
	return m.send(modelCall{route: route, body: body}, want)
}

func (m *model) signed(signer *ledgerMerchant, route string, body any, want verdict) *httptest.ResponseRecorder {
	return m.send(modelCall{signer: signer, route: route, body: body}, want)
}

func (m *model) send(c modelCall, want verdict) *httptest.ResponseRecorder {
	var body string
	if c.body != nil {
		body = string(store.Encode(c.body))
	}
	method, path, _ := strings.Cut(c.route, " ")
	r, host, document, sender := httptest.NewRequest(method, path, strings.NewReader(body)), privateHost, operatorContract(), "operator"
	if c.signer != nil {
		r, host, document, sender = m.f.request(settings.MerchantID(c.signer.name), c.route, body), publicHost, merchantContract(), c.signer.name
	}
	r.Host = host
	r.Header.Set("Prefer", "wait=30")
	if c.key != "" {
		r.Header.Set("Idempotency-Key", c.key)
	}
	_, pattern := m.routes.mux.Handler(r)
	w := document.serve(m.t, m.handlers[host], r)
	got := map[int]verdict{200: accepted, 204: accepted, 202: pending, 400: refused, 404: refused, 409: refused, 422: refused}[w.Code]
	if method != http.MethodGet {
		m.note("%s %s %s %s -> %d", sender, c.route, body, c.key, w.Code)
	}
	if got != want {
		m.t.Fatalf("the ledger has %s %s as %s, but the answer is %d %s", c.route, body, want, w.Code, w.Body)
	}
	if got != refused {
		m.routes.succeeded[pattern] = true
	}
	return w
}

func (m *model) decode(w *httptest.ResponseRecorder, into any) {
	must(m.t, json.Unmarshal(w.Body.Bytes(), into))
}

func (m *model) get(path string, into any) { m.decode(m.private("GET "+path, nil, accepted), into) }
