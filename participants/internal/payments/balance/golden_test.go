package balance

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/internal/golden"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/core"
	"github.com/lockstep-tx/lockstep/participants/payment"
)

// recorder writes down every request, every call of the coordinator that it causes, and its answer.
type recorder struct {
	*fixture
	strings.Builder
}

func record(f *fixture) *recorder {
	r := &recorder{fixture: f}
	f.service.coordinator = r
	return r
}

func (r *recorder) Execute(ctx context.Context, tx client.Tx, until client.Until) (client.State, error) {
	r.WriteString(golden.Transaction(tx))
	return r.fixture.Execute(ctx, tx, until)
}

func (r *recorder) Get(ctx context.Context, gid string) (client.State, error) {
	fmt.Fprintln(&r.Builder, "  get", gid)
	return r.fixture.Get(ctx, gid)
}

func (r *recorder) Read(ctx context.Context, in *client.ReadRequest) ([]*client.AccountValue, error) {
	fmt.Fprintf(&r.Builder, "  read %q everywhere=%t\n", slices.Compact(slices.Clone(in.Accounts)), in.EveryRegion)
	return r.fixture.Read(ctx, in)
}

func (r *recorder) do(route, body string, headers ...string) {
	time.Sleep(time.Second)
	fmt.Fprintln(&r.Builder, route, body, headers)
	w := r.send(route, body, headers...)
	fmt.Fprintf(&r.Builder, "  answer %d %s\n", w.Code, strings.TrimSpace(w.Body.String()))
}

// Another gid or payload would make a repeat after an upgrade a second transaction, and another row would look altered.
// The files also list every round trip, so they show a change that adds one.
func TestBalancesKeepTheirGidsPayloadsRowsAndAnswers(t *testing.T) {
	for _, format := range []uint32{0, core.CompactFormat} {
		synctest.Test(t, func(t *testing.T) {
			r := record(emptyFixture(t))
			if r.format = format; format != 0 {
				must(t, r.service.markFormat(t.Context(), int(format)))
			}
			r.everyOperation()
			r.everyFault()
			r.do("GET /state", "")
			golden.Compare(t, fmt.Sprintf("testdata/format-%d.golden", max(format, 1)), r.String()+golden.Rows(t, r.service.db, Table))
		})
	}
}

func reservation(no string) string {
	return fmt.Sprintf(`{"merchant":"shop","order_no":%q,"items":[{"sku":"book","n":2}]}`, no)
}

func payReserved(no string) string {
	return fmt.Sprintf(`{"merchant":"shop","order_no":%q,"buyer":"ann","amount":50,"order":%q}`, no, payment.OrderID("shop", no))
}

func (r *recorder) everyOperation() {
	for _, body := range []string{`"buyer","id":"ann","balance":1000`, `"merchant","id":"shop"`, `"article","id":"book","balance":20`} {
		r.do("POST /accounts", `{"kind":`+body+`}`)
	}
	for _, key := range []string{key1, key1, key2} {
		r.do(pay, order("paid", "ann", 300), key)
	}
	r.do(pay, order("other", "ann", 300), key1)
	r.do(pay, order("paid", "ann", 1))
	r.do(pay, order("renewed", "ann", 900))
	for range 2 {
		r.do("POST /accounts/deposits", deposit500)
	}
	r.do(pay, order("renewed", "ann", 900), "Idempotency-Key: 3")
	for _, body := range []string{refundBody("a", 100), refundBody("a", 100), refundBody("a", 99), refundBody("b", 201)} {
		r.do(refunds("paid"), body)
	}
	for _, no := range []string{"paid", "paid", "unpaid"} {
		r.do(reverse, reversal(no, "v"))
	}
	for _, no := range []string{"sold", "released", "expired"} {
		r.do("POST /v1/orders", reservation(no))
	}
	r.do(pay, payReserved("sold"))
	r.do(cancel("released"), "")
	time.Sleep(time.Hour)
	r.do(pay, payReserved("expired"))
	for _, status := range []string{"frozen", "closed", "open"} {
		r.do("POST /accounts/status", `{"kind":"buyer","id":"ann","status":"`+status+`"}`)
	}
	r.do(get("renewed"), "")
}

func (r *recorder) everyFault() {
	r.onFirstAttempts(timeOut)
	r.do(pay, order("timeout", "ann", 10))
	r.do(refunds("timeout"), refundBody("a", 5))
	r.onPayments(loseAnswer, 1)
	for range 2 {
		r.do(pay, order("lost answer", "ann", 10), "Idempotency-Key: 4")
	}
	r.onPayments(stall, 1)
	r.do(pay, order("stalled", "ann", 10))
	r.settle()
	r.whileRecovering()
	r.do(pay, order("recovering", "ann", 10))
	r.do(pay, order("in doubt", "ann", 5000), noWait)
	r.do(refunds("recovering"), refundBody("a", 5))
	r.edit = nil
}
