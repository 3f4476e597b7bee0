package e2e

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/segmentio/kafka-go"

	"github.com/lockstep-tx/lockstep/deploy/local"
	"github.com/lockstep-tx/lockstep/participants/payment"
	"github.com/lockstep-tx/lockstep/participants/payment/apitest"
	"github.com/lockstep-tx/lockstep/participants/sqldb"
	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/topology"
)

// startPayments runs lockstep-participants until a path answers.
func startPayments(t *testing.T, address, ready string, args ...string) (*child, *shop) {
	t.Helper()
	bin, err := shopProgram()
	noError(t, err)
	c := startChild(t, filepath.Join(t.TempDir(), "log"), "env", slices.Concat([]string{"PATH=" + filepath.Dir(program), bin}, args, []string{"--listen", address})...)
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("%s at %s:\n%s", args[0], address, tail(c.text()))
		}
	})
	eventually(t, 2*time.Minute, args[0]+" is ready", func() bool {
		response, err := http.Get("http://" + address + ready)
		return err == nil && response.Body.Close() == nil && response.StatusCode == http.StatusOK
	})
	s := &shop{t: t, base: "http://" + address, log: c.log}
	_, document := s.raw("GET", "/v1/openapi.json", "")
	s.document = sync.OnceValues(func() (*apitest.Document, error) { return apitest.Parse([]byte(document)) })
	return c, s
}

// answers repeats a request until its answer has a text.
func (s *shop) answers(method, path, body, text string) (last string) {
	s.t.Helper()
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); time.Sleep(100 * time.Millisecond) {
		status, answer := s.raw(method, path, body)
		if last = answer; strings.Contains(fmt.Sprint(status, " ", answer), text) {
			return last
		}
	}
	s.t.Fatalf("%s %s: %s, want %s", method, path, last, text)
	return ""
}

func (c *child) stop() {
	c.t.Helper()
	c.signal(syscall.SIGTERM)
	if code := c.ended(time.Minute); code != 0 {
		c.t.Fatalf("it exited with %d:\n%s", code, tail(c.text()))
	}
}

func TestASingleRegionServiceIsImportedAndGrowsIntoTwoRegions(t *testing.T) {
	t.Parallel()
	dir, a := t.TempDir(), freeAddrs(t, 11)
	data, oldDB := filepath.Join(dir, "data"), "sqlite:"+filepath.Join(dir, "old")
	args := []string{"payments", "--data-dir", data, "--admin-addr", a[1], "--http-addr", a[2], "--grpc-addr", a[3]}
	process, east := startPayments(t, a[0], "/readyz", args...)

	oldProcess, old := startPayments(t, a[4], "/healthz", "serve", "--db", oldDB, "--coordinator", embedded(t).addr.GRPC)
	for _, account := range []string{`"buyer","id":"ann","balance":1000`, `"merchant","id":"shop"`, `"article","id":"shop","balance":10`} {
		old.answers("POST", "/accounts", `{"kind":`+account+`}`, "204")
	}
	first := "/v1/payments/" + payment.PaymentID("shop", "1")
	history := func(s *shop) string {
		s.final("POST", "/v1/payments", purchase("1", "ann", "shop", 5000, 1), 422, "Idempotency-Key", "refused")
		s.final("POST", "/v1/payments", purchase("1", "ann", "shop", 300, 1), 200, "Idempotency-Key", "paid")
		s.final("POST", "/v1/payments", purchase("9", "ann", "shop", 300, 1), 409, "Idempotency-Key", "paid")
		s.final("POST", first+"/refunds", m{"refund_no": "r", "amount": 100}, 200)
		s.final("POST", "/v1/orders", m{"merchant": "shop", "order_no": "2", "items": []m{{"sku": "shop", "n": 2}}}, 200)
		s.final("POST", "/v1/payments", m{"merchant": "shop", "order_no": "2", "buyer": "ann", "amount": 200, "order": payment.OrderID("shop", "2")}, 200)
		s.final("POST", "/v1/reversals", m{"merchant": "shop", "order_no": "3", "reversal_no": "v"}, 200)
		s.final("POST", "/v1/payments", purchase("3", "ann", "shop", 1, 1), 409)
		eventually(t, time.Minute, "the history is posted", func() bool {
			got := s.money()
			return got.Settled && len(got.Faults) == 0 && got.Points.Points == 5 && got.Buyer.Spent == 500 && got.Inventory.Articles[0].Sold == 3
		})
		return s.answers("GET", first, "", "200")
	}
	before := history(old)
	old.answers("GET", "/balances", "", `"currencies":{"buyer ann":"CNY","merchant shop":"CNY"}`)
	old.answers("GET", first+"/refunds", "", `"currency":"CNY"`)
	oldProcess.stop()
	bin, err := shopProgram()
	noError(t, err)
	imports := func(text string) {
		t.Helper()
		if out, err := exec.Command(bin, "import", "--db", oldDB, "--coordinator", a[3]).CombinedOutput(); !strings.Contains(string(out), text) {
			t.Fatalf("%v: %s", err, out)
		}
	}
	imports("imported and verified 3 orders, 1 buyers")
	imports(" 0 records were written")
	if after := history(east); after != before {
		t.Errorf("the order was %s and is %s", before, after)
	}

	file := filepath.Join(data, "regions.yaml")
	regions, err := topology.Load(file)
	noError(t, err)
	brokers := regions.Regions["east"].Kafka
	east.answers("PUT", "/settings", `{"zone":"UTC","subscribers":{"sales":{"topic":"sales"}}}`, "200")
	east.final("POST", first+"/refunds", m{"refund_no": "later", "amount": 50}, 200)
	east.answers("GET", "/gateway/state", "", `"delivered":1`)
	reader := kafka.NewReader(kafka.ReaderConfig{Brokers: brokers, Topic: "sales", MaxWait: 100 * time.Millisecond})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if message, err := reader.ReadMessage(ctx); errors.Join(err, reader.Close()) != nil || !strings.Contains(string(message.Value), `"refund_no":"later"`) {
		t.Errorf("the topic has %s (%v)", message.Value, err)
	}
	east.answers("GET", "/merchants/shop/balances", "", `"unbooked":400`)
	imports("nothing was imported")
	process.stop()
	process, east = startPayments(t, a[0], "/readyz", args...)
	if status, answer := east.raw("GET", "/merchants/shop", ""); status != http.StatusOK {
		t.Errorf("the restarted service is ready, but answers %d %s", status, answer)
	}

	text, err := os.ReadFile(file)
	noError(t, errors.Join(err, os.WriteFile(file, fmt.Appendf(text, "  west: {grpc: [%q], admin: [%q], kafka: [%q]}\n", a[5], "http://"+a[6], a[7]), 0o600)))
	startServer(t, filepath.Join(dir, "broker.log"), local.Broker(filepath.Join(dir, "broker"), a[7]))
	_, west := startPayments(t, a[8], "/healthz", "payments", "--coordinator", a[5], "--db", "sqlite:"+filepath.Join(dir, "west"), "--gateway-listen", a[9])
	add := startChild(t, filepath.Join(dir, "add.log"), program, "region", "add", "west", "--context", file, "--endpoint", "payments="+west.base, "--endpoint", "gateway=http://"+a[9])
	eventually(t, time.Minute, "west is registered", func() bool { return regexp.MustCompile("start its coordinators|lockstep:").MatchString(add.text()) })
	startServer(t, filepath.Join(dir, "west.log"), local.Embedded(filepath.Join(dir, "coordinator"), local.Addresses{GRPC: a[5], Admin: a[6], HTTP: a[10]}).InRegion("west", file))
	if add.ended(3*time.Minute) != 0 {
		t.Fatal(add.text())
	}
	runCLI(t, 0, "", "region", "handover", "--from", "east", "--to", "west", "--slots", fmt.Sprint(slot.Of("shop")), "--max-lag", "30s", "--context", file)
	history(west)
	west.answers("GET", "/payments?merchant=shop&state=paid", "", strings.TrimPrefix(first, "/v1/payments/"))
	west.answers("POST", "/merchants/shop/earlier-income", `{"reason":"never paid out"}`, "202")
	east.answers("GET", "/merchants/shop/balances", "", `"merchant":{"CNY":350}},"last_cycle":"","unbooked":0`)
	runCLI(t, 0, "", "drift", "verify", "--context", file)

	db, _, err := sqldb.Open(t.Context(), "sqlite:"+filepath.Join(dir, "west", "gateway.db"))
	noError(t, err)
	_, err = db.Exec("DELETE FROM gateway_booked")
	noError(t, err)
	runCLI(t, 1, "batch/1", "drift", "verify", "--context", file)
	runCLI(t, 0, "", "drift", "apply", "--context", file)
	var booked int
	if err := errors.Join(db.QueryRow("SELECT count(*) FROM gateway_booked WHERE merchant = 'shop'").Scan(&booked), db.Close()); err != nil || booked != 4 {
		t.Errorf("the repair restored %d of 4 index rows (%v)", booked, err)
	}
	process.stop()
}
