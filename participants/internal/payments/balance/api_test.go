package balance

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/core"
	"github.com/lockstep-tx/lockstep/participants/payment"
)

const (
	pay        = "POST /v1/payments"
	reverse    = "POST /v1/reversals"
	key1, key2 = "Idempotency-Key: 1", "Idempotency-Key: 2"
	noWait     = "Prefer: wait=0"
)

func order(no, buyer string, amount int) string {
	return fmt.Sprintf(`{"merchant":"shop","order_no":%q,"buyer":%q,"amount":%d,"items":[{"sku":"book","n":1}]}`, no, buyer, amount)
}

func get(no string) string     { return "GET /v1/payments/" + payment.PaymentID("shop", no) }
func refunds(no string) string { return pay + "/" + payment.PaymentID("shop", no) + "/refunds" }

func refundBody(no string, amount int) string {
	return fmt.Sprintf(`{"refund_no":%q,"amount":%d}`, no, amount)
}

func reversal(order, no string) string {
	return fmt.Sprintf(`{"merchant":"shop","order_no":%q,"reversal_no":%q}`, order, no)
}

func TestRefusalsAreNamedAndRepeated(t *testing.T) {
	f := newFixture(t)
	for reason, change := range map[string][2]string{
		"insufficient_funds": {"100", "1001"}, "stock_gone": {`"n":1`, `"n":11`}, "no_article": {"book", "cd"},
		"no_merchant": {"shop", "nobody"}, "no_account": {"ann", "zoe"}, "wrong_currency": {"100", `100,"currency":"EUR"`},
	} {
		f.twice(pay, strings.Replace(order(reason, "ann", 100), change[0], change[1], 1), 422, "/problems/"+reason)
	}
	f.want(get("stock_gone"), "", 200, `"state":"refused","reason":"stock_gone","field":"items"`)
	f.want(get("unknown"), "", 404, "not_found")
	f.want(refunds("stock_gone"), refundBody("r", 1), 409, "not_paid")
	if page := f.want("GET /v1/payments?merchant=shop&state=refused&limit=3", "", 200, `"next"`); strings.Count(page, `"gid"`) != 3 {
		t.Error(page)
	} else if rest := f.want("GET /v1/payments?merchant=shop&after="+page[strings.LastIndex(page, `:"`)+2:strings.LastIndex(page, ".")], "", 200, ""); strings.Count(rest, `"gid"`) != 2 {
		t.Error(rest)
	}
	f.counted(0, 0, 10)
}

func TestKeysSelectTheAttempt(t *testing.T) {
	f := newFixture(t)
	body := order("1", "ann", 1500)
	f.want(pay, body, 422, "insufficient_funds", key1)
	f.twice("POST /accounts/deposits", `{"kind":"buyer","id":"ann","deposit_no":"d","amount":5000}`, 204, "")
	f.want(pay, body, 422, "insufficient_funds")
	paid := f.want(pay, body, 200, `"paid"`, key2)
	f.want(pay, body, 422, "insufficient_funds", key1)
	f.want(pay, body, 200, paid)
	f.want(pay, body, 200, paid, "Idempotency-Key: 3")
	f.want(pay, order("2", "ann", 1), 409, "key_reused", "Idempotency-Key: 3")
	f.want(refunds("1"), refundBody("r", 1), 409, "key_reused", key1)
	f.twice(pay, order("1", "bob", 1), 409, "duplicate_order")
	f.want(get("1"), "", 200, `"refusals":[{`)
	f.want("GET /state", "", 200, `"id":"ann","currency":"CNY","deposited":6000`)
	f.counted(1500, 0, 9)
}

func TestRefundsAndReversals(t *testing.T) {
	f := newFixture(t)
	f.want(pay, order("1", "ann", 300), 200, "")
	f.twice(refunds("1"), refundBody("a", 100), 200, `"paid"`, key1)
	f.twice(refunds("1"), refundBody("a", 99), 409, "duplicate_refund")
	f.twice(refunds("1"), refundBody("b", 201), 422, "refund_exceeds_payment")
	f.want(refunds("1"), refundBody("b", 200), 409, "duplicate_refund")
	f.twice(reverse, reversal("1", "v"), 200, `"state":"reversed","amount":200`)
	f.want(reverse, reversal("1", "other"), 409, "/problems/reversed")
	f.want(get("1"), "", 200, `"refunded":300`)
	f.want("GET /merchants/shop/days", "", 200, `"payments":1,"amount":300`)

	f.twice(reverse, reversal("late", "v"), 200, `"state":"reversed","amount":0`)
	f.twice(pay, order("late", "ann", 1), 409, "/problems/reversed")

	f.want(pay, order("2", "ann", 50), 200, "")
	f.want(refunds("2"), refundBody("v", 10), 200, "")
	f.want(reverse, reversal("2", "v"), 409, `"field":"reversal_no"`)
	f.counted(350, 310, 8)
	f.want(reverse, reversal("2", "w"), 200, `"amount":40`)
	f.twice(pay, order("2", "ann", 50), 409, "/problems/reversed")
	f.counted(350, 350, 8)
}

func TestReservations(t *testing.T) {
	f := newFixture(t)
	reserve := func(no string, n, status int, text string) {
		t.Helper()
		f.twice("POST /v1/orders", fmt.Sprintf(`{"merchant":"shop","order_no":%q,"items":[{"sku":"book","n":%d}]}`, no, n), status, text)
	}
	payment := func(no, buyer string) string {
		return strings.Replace(order(no, buyer, 100), `"items":[{"sku":"book","n":1}]`, `"order":"`+payment.OrderID("shop", no)+`"`, 1)
	}
	reserve("1", 10, 200, "reserved")
	reserve("1", 9, 409, "duplicate_order")
	reserve("2", 3, 422, "stock_gone")
	f.twice(cancel("1"), "", 200, "released")
	f.twice(pay, payment("1", "ann"), 422, "order_gone")
	reserve("2", 3, 200, "reserved")
	f.want(pay, payment("2", "zoe"), 422, "no_account")
	f.twice(pay, payment("2", "ann"), 200, "")
	f.want(cancel("2"), "", 409, "order_taken")
	f.want(pay, payment("never reserved", "ann"), 422, "order_gone")

	f.skew = -time.Hour
	reserve("expired", 1, 200, "reserved")
	reserve("forgotten", 1, 200, "reserved")
	f.want(pay, payment("expired", "ann"), 422, "order_gone")
	f.counted(100, 0, 6)
	f.settle()
	f.counted(100, 0, 7)
}

func cancel(no string) string { return "POST /v1/orders/" + payment.OrderID("shop", no) + "/cancel" }

func TestAccountChanges(t *testing.T) {
	f := newFixture(t)
	set := func(status string, code int, text string) {
		t.Helper()
		f.twice("POST /accounts/status", `{"kind":"buyer","id":"ann","status":"`+status+`"}`, code, text)
	}
	f.want(pay, order("1", "ann", 100), 200, "")
	set(core.StatusFrozen, 204, "")
	f.want(pay, order("2", "ann", 100), 422, "account_frozen")
	f.want(refunds("1"), refundBody("r", 100), 200, "")
	set(core.StatusClosed, 409, "account_not_empty")
	set(core.StatusOpen, 204, "")
	f.want(pay, order("3", "ann", 1000), 200, "")
	set(core.StatusClosed, 204, "")
	set(core.StatusOpen, 204, "") // Its payment can still be refunded.
	set(core.StatusClosed, 204, "")

	f.want("POST /accounts", `{"kind":"buyer","id":"bob","balance":1000,"currency":"CNY"}`, 204, "")
	f.want("POST /accounts", `{"kind":"buyer","id":"bob","balance":1}`, 409, "account_exists")
	f.twice("POST /accounts/deposits", `{"kind":"article","id":"book","deposit_no":"d","amount":5}`, 204, "")
	f.want("POST /accounts/deposits", `{"kind":"article","id":"book","deposit_no":"d","amount":6}`, 409, "duplicate_deposit")
	f.want("POST /accounts/deposits", `{"kind":"buyer","id":"zoe","deposit_no":"d","amount":6}`, 422, "no_account")
	for body, cause := range map[string]string{
		`{"kind":"bank","id":"x"}`: "kind", `{"kind":"buyer","id":"x "}`: `"id"`, `{"kind":"buyer","id":"x","balance":-1}`: "balance",
		`{"kind":"buyer","id":"x","currency":"yuan"}`: "currency", `{"kind":"buyer","id":"x","mode":"split"}`: "mode", `{"kind":"buyer","id":"x"}}`: "after",
		strings.Repeat(" ", maxBodyBytes+1): "too large",
	} {
		f.want("POST /accounts", body, 400, cause)
	}
	f.counted(1100, 100, 13)
}

func TestIDsAreOnlyText(t *testing.T) {
	f := newFixture(t)
	for _, id := range []string{"{ann}", "a}b", "{}", "o'?%_", "a/b=c", "商店", "account_at_risk", strings.Repeat("x", maxIDBytes)} {
		f.want("POST /accounts", fmt.Sprintf(`{"kind":"buyer","id":%q,"balance":1}`, id), 204, "")
		f.want("POST /accounts", fmt.Sprintf(`{"kind":"merchant","id":%q}`, id), 204, "")
		f.want(pay, strings.Replace(order(id, id, 2), "shop", id, 1), 422, "insufficient_funds")
		f.want(pay, strings.Replace(order(id, id, 1), "shop", id, 1), 200, "", key1)
		f.want("GET /state", "", 200, fmt.Sprintf(`{"id":%q,"currency":"CNY","pending":0,"posted":1,`, id))
	}
}
