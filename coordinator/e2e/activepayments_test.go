package e2e

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"reflect"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/participants/payment"
	"github.com/lockstep-tx/lockstep/participants/payment/apitest"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// activeShops is a deployment with the replicated payment service in both regions.
type activeShops struct {
	*deployment
	east, west *shop
}

func newActiveShops(t *testing.T, database func(region string) []string) *activeShops {
	t.Helper()
	return activeShopsOn(t, newDeployment(t), database)
}

func activeShopsOn(t *testing.T, d *deployment, database func(region string) []string) *activeShops {
	t.Helper()
	start := func(region string) *shop {
		addr := freeAddrs(t, 1)[0]
		s := &shop{t: t, base: "http://" + addr, log: filepath.Join(t.TempDir(), "shop.log"),
			args: append([]string{"serve", "--replicated", "--listen", addr, "--coordinator", d.coord[region].addr.GRPC}, database(region)...)}
		t.Cleanup(s.kill)
		s.restart()
		_, document := s.raw("GET", "/v1/openapi.json", "")
		s.document = sync.OnceValues(func() (*apitest.Document, error) { return apitest.Parse([]byte(document)) })
		return s
	}
	a := &activeShops{d, start("east"), start("west")}
	if status, text := a.east.raw("POST", "/accounts", `{"kind":"merchant","id":"early"}`); status != 503 || !strings.Contains(text, "lockstep participant set") {
		t.Errorf("before the registration: %d %s", status, text)
	}
	a.succeed("participant", "set", "payments", "--placement", "replicated", "--account-field", "account", "--endpoint", "east="+a.east.base+",west="+a.west.base)
	a.east.final("GET", "/v1/payments/"+payment.PaymentID("shop", "none"), nil, 404)
	a.west.final("GET", "/v1/payments/"+payment.PaymentID("shop", "none"), nil, 404)
	return a
}

func onSQLite(t *testing.T) func(string) []string {
	return func(region string) []string { return []string{"--db", "sqlite:" + filepath.Join(t.TempDir(), region)} }
}

func (a *activeShops) succeed(args ...string) {
	a.t.Helper()
	if out, err := a.lockstep(append(args, "--context", a.file)...); err != nil {
		a.t.Fatalf("%v: %v\n%s", args, err, out)
	}
}

// failOverEast allows for a slow machine. Adoption applies east's last transactions one statement at a time.
func (a *activeShops) failOverEast(policy, slots string) {
	a.t.Helper()
	began := time.Now()
	tool := a.tool("failover", "--from", "east", "--to", "west", "--confirm-region", "east", "--plan", "any", "--at-risk", policy, "--fenced-by", "power", "--slots", slots, "--accounts-wait", "3m")
	if code := tool.ended(5 * time.Minute); code != 0 {
		a.t.Fatalf("the failover exited with %d:\n%s", code, tool.text())
	}
	a.t.Logf("the failover took %v", time.Since(began).Round(time.Millisecond))
}

func (s *shop) raw(method, path, body string) (int, string) {
	s.t.Helper()
	request, err := http.NewRequest(method, s.base+path, strings.NewReader(body))
	if err != nil {
		s.t.Fatal(err)
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		s.t.Fatal(err)
	}
	text, err := io.ReadAll(response.Body)
	if closeErr := response.Body.Close(); err != nil || closeErr != nil {
		s.t.Fatal(err, closeErr)
	}
	return response.StatusCode, string(text)
}

// retry repeats a request as docs/payments.md tells clients to.
func (s *shop) retry(method, path string, body any, headers ...string) answer {
	for until := time.Now().Add(time.Minute); ; time.Sleep(50 * time.Millisecond) {
		a, err := s.call(method, path, body, headers...)
		if err == nil && a.status != 202 && a.status != 503 || time.Now().After(until) {
			return a
		}
	}
}

func (s *shop) final(method, path string, body any, status int, headers ...string) answer {
	s.t.Helper()
	a := s.retry(method, path, body, headers...)
	if a.status != status {
		log, err := os.ReadFile(s.log)
		s.t.Fatalf("%s %s %v: %+v, want %d\n%s %v", method, path, body, a, status, tail(string(log)), err)
	}
	return a
}

// counted waits until both regions are equal and consistent, and compares their totals.
func (a *activeShops) counted(spent, refunded, sold, points int64) {
	a.t.Helper()
	var east, west string
	defer func() {
		if a.t.Failed() {
			a.t.Logf("east: %swest: %s", east, west)
		}
	}()
	eventually(a.t, time.Minute, fmt.Sprintf("both regions have %d spent, %d refunded and %d sold", spent, refunded, sold), func() bool {
		_, east = a.east.raw("GET", "/state", "")
		_, west = a.west.raw("GET", "/state", "")
		got, unsold := a.east.money(), sold
		for _, article := range got.Inventory.Articles {
			unsold -= article.Sold
		}
		return east == west && got.Settled && len(got.Faults) == 0 && got.Buyer.Spent == spent && got.Merchant.Refunded == refunded && unsold == 0 && got.Points.Points == points
	})
	eventually(a.t, time.Minute, "both regions list the same payments", func() bool {
		_, east = a.east.raw("GET", "/v1/payments?limit=500", "")
		_, west = a.west.raw("GET", "/v1/payments?limit=500", "")
		return east == west && !strings.Contains(east, `"created_ms":0`)
	})
	a.succeed("drift", "verify")
}

// openAll opens a buyer, a merchant and an article under each name, through one region only.
func (a *activeShops) openAll(balance, stock int, names ...string) {
	for _, name := range names {
		a.east.final("POST", "/accounts", m{"kind": "buyer", "id": name, "balance": balance}, 204)
		a.east.final("POST", "/accounts", m{"kind": "merchant", "id": name}, 204)
		a.east.final("POST", "/accounts", m{"kind": "article", "id": name, "balance": stock}, 204)
	}
}

func purchase(no, buyer, merchant string, amount, items int) m {
	return m{"merchant": merchant, "order_no": no, "buyer": buyer, "amount": amount, "items": []m{{"sku": merchant, "n": items}}}
}

// race sends one request to each region at once and counts the statuses.
func (a *activeShops) race(path string, toEast, toWest m, want map[int]int) {
	a.t.Helper()
	statuses := make(chan int, 2)
	go func() { statuses <- a.east.retry("POST", path, toEast).status }()
	go func() { statuses <- a.west.retry("POST", path, toWest).status }()
	got := map[int]int{<-statuses: 1}
	if got[<-statuses]++; !reflect.DeepEqual(got, want) {
		a.t.Errorf("%v and %v got %v, want %v", toEast, toWest, got, want)
	}
}

func TestActivePaymentsOnSQLite(t *testing.T) {
	t.Parallel()
	activePayments(t, onSQLite(t))
}

func activePayments(t *testing.T, database func(string) []string) {
	a := newActiveShops(t, database)
	e, w := a.accounts.moving[0], a.accounts.west[0]
	a.openAll(1000, 10, e, w)
	a.west.final("POST", "/accounts", m{"kind": "buyer", "id": e, "balance": 1000}, 204)
	a.west.final("POST", "/accounts", m{"kind": "buyer", "id": e, "balance": 9000}, 409)

	paid := a.east.final("POST", "/v1/payments", purchase("1", e, e, 100, 1), 200, "Idempotency-Key", "k")
	if got := a.west.final("GET", "/v1/payments/"+paid.ID, nil, 200); got.State != "paid" || slot.Of(got.Gid) != slot.Of(e) {
		t.Errorf("the other region has %+v, want a payment in the buyer's slot", got)
	}
	if got := a.west.final("POST", "/v1/payments", purchase("poor", e, w, 5000, 1), 422); got.Type != "/problems/insufficient_funds" {
		t.Errorf("%+v", got)
	}
	oneRefused := map[int]int{200: 1, 422: 1}
	a.race("/v1/payments/"+paid.ID+"/refunds", m{"refund_no": "a", "amount": 60}, m{"refund_no": "b", "amount": 60}, oneRefused)
	a.race("/v1/payments", purchase("same", e, w, 100, 1), purchase("same", e, w, 100, 1), map[int]int{200: 2})
	a.race("/v1/payments", purchase("two buyers", e, w, 100, 1), purchase("two buyers", w, w, 100, 1), map[int]int{200: 1, 409: 1})
	a.race("/v1/payments", purchase("last items 1", e, e, 100, 9), purchase("last items 2", w, e, 100, 9), oneRefused)
	a.race("/v1/payments", purchase("balance 1", w, w, 600, 1), purchase("balance 2", w, w, 600, 1), oneRefused)

	a.succeed("region", "handover", "--from", "east", "--to", "west", "--slots", strconv.Itoa(slot.Of(e)), "--max-lag", "5m")
	if again := a.west.final("POST", "/v1/payments", purchase("1", e, e, 100, 1), 200, "Idempotency-Key", "k"); again.Gid != paid.Gid || again.Refunded != 60 {
		t.Errorf("the repeat after the handover: %+v", again)
	}
	a.east.final("POST", "/v1/reversals", m{"merchant": e, "order_no": "1", "reversal_no": "v"}, 200)
	a.counted(1000, 100, 13, 10)

	single := newShop(t, a.coord["east"], "sqlite:"+t.TempDir())
	eventually(t, time.Minute, "a single-region service warns", func() bool {
		log, err := os.ReadFile(single.log)
		return err == nil && strings.Contains(string(log), "use --replicated")
	})
}

// East pays orders for every combination of homes, half of them without replicating them, and is then lost.
func TestActivePaymentsAcrossAFailover(t *testing.T) {
	t.Parallel()
	for _, policy := range []string{"allow", "block"} {
		t.Run(policy, func(t *testing.T) {
			if testing.Short() && policy == "block" {
				t.Skip("a second deployment: make test-full runs this test")
			}
			t.Parallel()
			paymentsAcrossAFailover(t, policy)
		})
	}
}

func paymentsAcrossAFailover(t *testing.T, policy string) {
	a := newActiveShops(t, onSQLite(t))
	e, w := a.accounts.staying[1], a.accounts.west[1]
	a.openAll(10_000, 100, e, w)
	pay := func(s *shop, order m) answer {
		t.Helper()
		return s.final("POST", "/v1/payments", order, 200, "Idempotency-Key", order["order_no"].(string))
	}
	var orders []m
	payAll := func() {
		for _, pair := range [][2]string{{e, w}, {w, w}, {w, e}, {e, e}} {
			orders = append(orders, purchase(strconv.Itoa(len(orders)), pair[0], pair[1], 100, 1))
			pay(a.east, orders[len(orders)-1])
		}
	}
	path := func(order m) string {
		return "/v1/payments/" + payment.PaymentID(order["merchant"].(string), order["order_no"].(string))
	}
	payAll()
	a.counted(400, 0, 4, 4)
	a.broker["east"].kill()
	unreplicated := purchase("unreplicated", e, e, 100, 1)
	pay(a.east, unreplicated)
	payAll()
	a.killRegion("east")
	a.east.kill()

	pay(a.west, purchase("local", w, w, 100, 1))
	pay(a.west, orders[3])
	body := fmt.Sprintf(`{"merchant":%q,"order_no":"never","buyer":%q,"amount":100,"items":[{"sku":%[1]q,"n":1}]}`, w, e)
	if status, text := a.west.raw("POST", "/v1/payments", body); status != 503 || !strings.Contains(text, "region east") || strings.Contains(text, "127.0.0.1") {
		t.Errorf("a payment that needs east: %d %s", status, text)
	}
	slots := strconv.Itoa(slot.Of(e))
	a.failOverEast(policy, slots)

	a.west.must("GET", path(unreplicated), nil, 503)
	for i, order := range orders {
		if policy == "block" && i == len(orders)-1 { // No part of it reached west.
			a.west.must("POST", "/v1/payments", order, 503)
			continue
		}
		pay(a.west, order)
		a.west.final("GET", path(order), nil, 200)
		if refund := (m{"refund_no": "r", "amount": 10}); policy == "block" && order["merchant"] == e {
			a.west.must("POST", path(order)+"/refunds", refund, 503)
		} else {
			a.west.final("POST", path(order)+"/refunds", refund, 200)
		}
	}
	var duplicates int64
	if policy == "allow" { // Another buyer pays the order that only east knows.
		a.west.final("POST", "/v1/payments", purchase("unreplicated", w, e, 100, 1), 200)
		duplicates++
	}

	a.east.restart()
	a.revive("east")
	a.recoverEast()
	eventually(t, time.Minute, "the failback's preflight passes", func() bool {
		return a.tool("preflight", "--from", "west", "--to", "east", "--slots", slots, "--max-lag", "5m").ended(time.Minute) == 0
	})
	a.succeed("region", "failback", "--from", "west", "--to", "east", "--slots", slots, "--max-lag", "5m")
	for _, order := range orders {
		pay(a.east, order)
		a.east.final("POST", path(order)+"/refunds", m{"refund_no": "r", "amount": 10}, 200)
	}
	a.counted(1000+100*duplicates, 80+100*duplicates, 10, 10)
}

// recoverEast posts east's unreplicated commits and waits until its recovery is complete.
func (a *activeShops) recoverEast() {
	a.t.Helper()
	eventually(a.t, 2*time.Minute, "the unreplicated commits are found", func() bool { return len(a.diverged("east"))+len(a.diverged("west")) > 0 })
	a.succeed("region", "divergence", "--settle", "--reason", "test")
}
