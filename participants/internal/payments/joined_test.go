package payments

import (
	"context"
	"fmt"
	"log/slog"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/core"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/gateway"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/messages"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/tasks"
	api "github.com/lockstep-tx/lockstep/participants/payment"
)

type sums = map[string]int64

func TestAllMethodsShareOneBookAndOneStatement(t *testing.T) {
	f, notified := newJoined(t), newInbox(t)
	points := f.subscribe("")
	f.addMerchant("shop", fmt.Sprintf(`,"method_fees":{"balance":{"basis_points":200}},"notify_url":%q`, notified.url))
	f.momentMS.Store(f.clockMS.Load())
	f.private(pay, fromBalance("1", 1000, ""), 200, "paid")
	f.private(pay, fromBalance("2", 99999, ""), 422, "insufficient_funds")
	f.want(pay, card("3", 500, ""), 200, "paid")
	f.booked(sums{"buyers": -1000, "channel:cheap": -500, "fees": 25, "merchant": 1475})
	f.want("GET /v1/payments?order_no=1", "", 200, `"method":"balance"`)
	f.want(refundBalance("1"), `{"refund_no":"r","amount":300}`, 200, "refunded")
	f.addMerchant("other", "")
	f.check("another merchant's refund", serve(f.PublicHandler(), f.request("other", refundBalance("1"), `{"refund_no":"x","amount":1}`)), 404, "")
	f.booked(sums{"buyers": -700, "channel:cheap": -500, "fees": 25, "merchant": 1175})
	points.has(t, "1 payment.paid 1000", "1 refund.refunded 300", "3 payment.paid 500")
	notified.has(t, "1 payment.paid 1000", "1 refund.refunded 300", "3 payment.paid 500")

	day := f.store.Now().UTC().Format(time.DateOnly)
	f.private("POST /settlements", `{"cycle":"`+day+`","early":true}`, 200, `"amount":1175`)
	f.private("GET /merchants/shop/settlements/"+day+"?format=csv", "", 200, "sales,balance,CNY,1,10.00,1,3.00,CNY,10.00,0.20,3.00,6.80\n")
	f.private("GET /merchants/shop/settlements/"+day+"?format=html", "", 200, "<b>11.75 CNY</b>")
	f.private("GET /merchants/shop/settlements/"+day+"?format=html", "", 200, "in Asia/Shanghai.\nThe last day was closed early")
	f.private(pay, fromBalance("4", 100, ""), 200, "paid")
	f.booked(sums{"buyers": -800, "channel:cheap": -500, "fees": 27, "merchant": 98, "payouts": 1175})
	f.private("GET /merchants/shop/balances", "", 200, `"unbooked":0`)
	equal(t, "orders found by number", strings.Count(f.private("GET /v1/payments?order_no=4", "", 200, `"order_no":"4"`), `"gid"`), 1)
}

func TestAnOrderIsPaidOnceAcrossMethods(t *testing.T) {
	f := newJoined(t)
	f.private(pay, fromBalance("1", 100, ""), 200, "paid")
	f.want(pay, card("1", 100, ""), 409, "duplicate_order")
	f.want(pay, card("2", 100, ""), 200, "paid")
	f.private(pay, fromBalance("2", 100, ""), 409, "duplicate_order")
	f.want(pay, wallet("3"), 202, "awaiting_payer")
	f.private(pay, fromBalance("3", 500, ""), 409, "duplicate_order")
	f.want(on("3", "close"), "", 200, "closed")
	f.private(pay, fromBalance("3", 500, ""), 200, "paid")
	equal(t, "the order's state", f.get("3").State, gateway.Paid)
	f.want(pay, `{"order_no":"4","method":"balance","payer":"ann","amount":1,"currency":"CNY"}`, 400, "cannot debit a buyer")
	f.annHas(9400)
	f.private("POST /v1/reversals", `{"merchant":"shop","order_no":"2","reversal_no":"v"}`, 409, "a channel payment holds the order")
	f.private("GET /payments?merchant=shop&order_no=2", "", 200, `"method":"card"`)
	f.private("GET /payments?merchant=shop&order_no=3", "", 200, `"buyer":"ann"`)
	f.private("GET /payments/"+api.PaymentID("shop", "1"), "", 200, `"buyer":"ann"`)
	equal(t, "authorizations", f.count("cheap start"), 1)
}

func TestABalancePaymentThatAChannelDuplicatedIsRefundedWithItsFee(t *testing.T) {
	f := newJoined(t)
	f.private(pay, fromBalance("1", 1000, ""), 200, "paid")
	f.booked(sums{"buyers": -1000, "fees": 10, "merchant": 990})
	collected := f.Balances.StakeBranches(core.Stake{Claimed: true}, core.Stake{Merchant: "shop", OrderNo: "1", Claimed: true, Collected: true})
	collected[0].ID = "1"
	regional, err := f.Execute(t.Context(), client.Tx{Gid: "{shop}regional", Branches: collected}, client.Settled)
	must(t, err)
	equal(t, "a regional channel step is refused", regional.Aborted(), true)
	_, err = f.Execute(t.Context(), client.Tx{Gid: "{shop}from-the-other-region", Branches: collected, Options: client.Options{Durability: client.Global}}, client.Settled)
	must(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	var settler sync.WaitGroup
	settler.Go(func() { f.Balances.Settle(ctx, time.Millisecond) })
	for ctx.Err() == nil && !strings.Contains(f.sendPrivate(strings.Replace(refundBalance("1"), "POST", "GET", 1), "").Body.String(), "decided_ms") {
		time.Sleep(10 * time.Millisecond)
	}
	cancel()
	settler.Wait()
	f.annHas(10000)
	f.booked(sums{})
}

func TestATopUpsRefundFirstTakesTheBalance(t *testing.T) {
	f := newJoined(t)
	f.want(pay, card("0", 500, `,"top_up":"nobody"`), 422, `"field":"top_up"`)
	for range 2 {
		f.want(pay, card("1", 500, `,"top_up":"ann"`), 200, "paid")
	}
	f.annHas(10500)
	f.private(pay, fromBalance("2", 10400, ""), 200, "paid")
	route := "POST /payments/" + gateway.PaymentID("shop", "1") + "/refunds"
	f.want(on("1", "refunds"), `{"refund_no":"a","amount":50}`, 422, "cannot debit a buyer")
	f.private(route, `{"refund_no":"a","amount":101}`, 422, "insufficient_funds")
	equal(t, "refunds sent", f.count("cheap refund"), 0)
	f.private(route, `{"refund_no":"declined","amount":13}`, 422, "failed")
	f.annHas(100)
	f.losing(map[string]loss{"cheap refund": responseLost})
	f.private(route, `{"refund_no":"a","amount":60}`, 202, "processing")
	f.annHas(40)
	f.losing(nil)
	f.after(time.Minute)
	f.annHas(40)
	f.booked(sums{"buyers": 440 - 10400, "channel:cheap": -440, "fees": 104, "merchant": 10296})
	f.addMerchant("shop", "")
	f.want(pay, card("3", 500, `,"top_up":"ann"`), 422, "top_ups")
}

func TestConcurrentPaymentsOfAnyMethodCannotPassALimitTogether(t *testing.T) {
	f := newJoined(t)
	f.configure(`,"risk":[{"name":"few","when":"payer_count_1h > 3","action":"deny"}]`)
	var all sync.WaitGroup
	statuses := make([]int, 8)
	for i := range 4 {
		all.Go(func() { statuses[i] = f.sendPrivate(pay, fromBalance(fmt.Sprint("b", i), 100, "")).Code })
		all.Go(func() { statuses[4+i] = f.send(pay, card(fmt.Sprint("c", i), 100, `,"payer":"ann"`)).Code })
	}
	all.Wait()
	slices.Sort(statuses)
	equal(t, "answers", statuses, []int{200, 200, 200, 422, 422, 422, 422, 422})
}

func TestBalancePaymentsAreScreenedWithoutTheArbiter(t *testing.T) {
	f := newJoined(t)
	f.configure(`,"risk":[{"name":"daily","when":"method == 'balance' && payer_amount_24h > 900","action":"deny"},{"name":"abroad","when":"country == 'FR'","action":"challenge"}]`)
	f.arbiterDown = true
	f.private(pay, fromBalance("1", 100, `,"risk":{"country":"fr"}`), 422, "risk_challenge")
	f.private(pay, fromBalance("1", 100, `,"risk":{"country":"fr","challenge_passed":true}`), 200, "paid")
	f.private(pay, fromBalance("2", 800, ""), 422, "risk_denied")
	f.arbiterDown = false
	f.configure("")
	f.private(pay, fromBalance("2", 800, ""), 422, "risk_denied")
	f.addMerchant("shop", `,"disabled":true`)
	f.private(pay, fromBalance("3", 1, ""), 422, "merchant_disabled")
	f.private(pay, fromBalance("1", 100, `,"risk":{"country":"FR","challenge_passed":true}`), 200, "paid")
	f.annHas(9900)
}

func TestOnlyADurablePaymentIsBookedAndAnnounced(t *testing.T) {
	f := newJoined(t)
	points := f.subscribe("")
	f.private(pay, fromBalance("1", 100, ""), 200, "paid")
	for _, west := range []*client.AccountValue{{Value: []byte("false")}, {Error: "timeout"}} {
		f.west = west
		f.booked(sums{})
	}
	f.west = &client.AccountValue{Value: []byte("true")}
	f.booked(sums{"buyers": -100, "fees": 1, "merchant": 99})

	// The only live region has the order, but not the debit.
	f.private(pay, fromBalance("2", 200, ""), 200, "paid")
	f.moveToEmptyRegion()
	f.west, f.failed = &client.AccountValue{Error: "refused"}, "west"
	isDebit := func(b client.Branch) bool { return strings.Contains(b.Try, "buyer/pay") }
	f.replay(func(b client.Branch) bool { return !isDebit(b) })
	f.booked(sums{"buyers": -100, "fees": 1, "merchant": 99})
	points.has(t, "1 payment.paid 100")
	f.replay(isDebit)
	f.booked(sums{"buyers": -300, "fees": 3, "merchant": 297})
	points.has(t, "1 payment.paid 100", "2 payment.paid 200")
}

func TestANewHomeThatLacksABatchBooksNothingTwice(t *testing.T) {
	f := newJoined(t)
	for n := int64(1); n <= 2; n++ {
		f.private(pay, fromBalance(fmt.Sprint(n), 100, ""), 200, "paid")
		f.booked(sums{"buyers": -100 * n, "fees": n, "merchant": 99 * n})
	}
	f.private(pay, fromBalance("3", 100, ""), 200, "paid")
	f.moveToEmptyRegion()
	isFirst := func(b client.Branch) bool { return b.Account == store.BatchAccount("shop", 1) }
	f.replay(func(b client.Branch) bool { return !isFirst(b) })
	_, err := f.books.BookOnce(t.Context())
	must(t, err)
	f.replay(isFirst)
	f.booked(sums{"buyers": -300, "fees": 3, "merchant": 297})
}

func TestEarlierIncomeWaitsForAnOperator(t *testing.T) {
	f := newJoined(t, func(f *joinedFixture) {
		f.private("POST /accounts", `{"kind":"merchant","id":"shop"}`, 204, "")
		f.private(pay, fromBalance("old", 1000, ""), 200, "paid")
		f.private("PUT /settings", "{"+baseSettings+`,"manual_day_end":true}`, 409, "--upgrade-format")
		f.clockMS.Store(time.Now().UnixMilli() + 1)
	})
	points := f.subscribe("")
	f.private(refundBalance("old"), `{"refund_no":"r","amount":100}`, 200, "paid")
	f.booked(sums{"buyers": 100, "merchant": -100})
	f.private("GET /merchants/shop/balances", "", 200, `"unbooked":1000`)
	f.clockMS.Add(-1)
	f.private(pay, fromBalance("slow clock", 1, ""), 503, "clock is behind")
	for range 2 {
		f.private("POST /merchants/shop/earlier-income", `{"reason":"never paid out"}`, 202, "never paid out")
		f.after(0)
		f.moveToEmptyRegion() // before the listed orders are booked
		f.replay(func(client.Branch) bool { return true })
		f.booked(sums{"buyers": -900, "merchant": 900})
	}
	points.has(t, "old refund.refunded 100")
}

func TestAMerchantWithAnyIDIsBooked(t *testing.T) {
	f := newJoined(t)
	f.private("POST /accounts", `{"kind":"merchant","id":"=茶 {a}"}`, 204, "")
	f.private(pay, strings.Replace(fromBalance("1", 100, ""), "shop", "=茶 {a}", 1), 200, "paid")
	f.booked(sums{"buyers": -100, "merchant": 100})
	f.private("GET /merchants/"+url.PathEscape("=茶 {a}")+"/balances", "", 200, `"merchant":{"CNY":100}`)
}

func TestAbandonedMessagesAreListedAndResent(t *testing.T) {
	f, notified := newJoined(t), newInbox(t)
	points := f.subscribe(`,"notify_retry_seconds":[1]`)
	f.addMerchant("shop", fmt.Sprintf(`,"notify_url":%q`, notified.url))
	points.refuse("1")
	notified.refuse("3")
	f.private(pay, fromBalance("1", 100, ""), 200, "paid")
	f.private(pay, fromBalance("2", 100, ""), 200, "paid")
	f.want(pay, card("3", 100, ""), 200, "paid")
	f.booked(sums{"buyers": -200, "channel:cheap": -100, "fees": 3, "merchant": 297})
	f.private("GET /messages", "", 200, `"abandoned":[]`)
	f.after(time.Second)
	points.has(t, "2 payment.paid 100", "3 payment.paid 100")
	f.private("GET /messages", "", 200, `"to":"points","merchant":"shop","events":["`+api.PaymentID("shop", "1"))
	f.private("POST /messages/resend", `{"to":"typo"}`, 404, "typo")
	points.refuse("")
	notified.refuse("")
	f.private("POST /messages/resend", `{"to":"points"}`, 200, `"queued":1`)
	f.private("GET /messages", "", 200, gateway.PaymentID("shop", "3"))
	f.private("POST /messages/resend", `{}`, 200, `"queued":1`)
	f.after(0)
	for _, in := range []*inbox{points, notified} {
		in.has(t, "1 payment.paid 100", "2 payment.paid 100", "3 payment.paid 100")
	}
	f.private("GET /messages", "", 200, `"abandoned":[]`)
}

func TestAStuckSubscriberTakesNoTaskFromOthers(t *testing.T) {
	running, stuck := tasks.NewPool(messages.LaneOf, slog.New(slog.DiscardHandler)), make(chan struct{})
	defer running.Wait(t.Context())
	defer close(stuck)
	for n := range tasks.MaxPerLane {
		running.Start(t.Context(), store.ID(store.KindDelivery, fmt.Sprint(n, ".stuck"), "shop"), func(context.Context) error { <-stuck; return nil })
	}
	admitted := []bool{running.Admits("delivery/99.stuck:{other}"), running.Admits("delivery/1.points:{shop}"), running.Admits(gateway.PaymentAccount(gateway.PaymentID("shop", "1")))}
	equal(t, "admitted", admitted, []bool{false, true, true})
}

func TestADeletedIndexRowStopsBookingInsteadOfRepeatingIt(t *testing.T) {
	f := newJoined(t)
	for n := int64(1); n <= 2; n++ {
		f.private(pay, fromBalance(fmt.Sprint(n), 100, ""), 200, "paid")
		f.booked(sums{"buyers": -100 * n, "fees": n, "merchant": 99 * n})
	}
	_, err := f.participant.Barrier().DB().Exec("DELETE FROM gateway_booked WHERE seq = 1")
	must(t, err)
	f.private(refundBalance("1"), `{"refund_no":"r","amount":10}`, 200, "paid") // This lists the payment again.
	if _, err := f.books.BookOnce(t.Context()); !strings.Contains(fmt.Sprint(err), "has lost 1 rows") {
		t.Errorf("booking returned %v", err)
	}
	f.private("GET /merchants/shop/balances", "", 200, `"merchant":{"CNY":198}`)
}
