package payments

import (
	"bytes"
	"context"
	"fmt"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	recon "github.com/lockstep-tx/lockstep/region/reconcile/dayend"

	"github.com/lockstep-tx/lockstep/participants/internal/channel"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/gateway"
)

const postAdjustment, today = "POST /adjustments", "2026-11-20"

func chargeback(number, orderNo string, amount int) string {
	return fmt.Sprintf(`{"adjustment_no":%q,"type":"chargeback","payment":%q,"amount":%d,"reason":"=拒付"}`, number, gateway.PaymentID("shop", orderNo), amount)
}

func ofCase(number, route, more string) string {
	return fmt.Sprintf(`{"adjustment_no":%q,"case":%q,"reason":"checked",%s}`, number, path.Base(route), more)
}

func (f *joinedFixture) compareToday() {
	f.t.Helper()
	f.private("POST /day-end", `{"day":"`+today+`","early":true,"settle":false}`, 200, `"settled":false`)
}

func TestAChargebackIsPostedOnceAndLowersWhatCanBeRefunded(t *testing.T) {
	f := newBusinessDay(t, nil)
	f.want(pay, strings.Replace(card("1", 1001, ""), "CNY", "USD", 1), 200, "paid")
	notified := newInbox(t)
	f.addMerchant("shop", fmt.Sprintf(`,"notify_url":%q`, notified.url))
	f.commitDelay = 20 * time.Millisecond
	var copies sync.WaitGroup
	var statuses [4]int
	for i := range statuses {
		copies.Go(func() { statuses[i] = f.sendPrivate(postAdjustment, chargeback("a", "1", -604)).Code })
	}
	copies.Wait()
	equal(t, "the copies' statuses", statuses, [4]int{200, 200, 200, 200})
	f.private(postAdjustment, chargeback("a", "1", -1), 409, "duplicate_adjustment")
	f.private(postAdjustment, chargeback("b", "1", 1), 400, "negative")
	f.private(postAdjustment, chargeback("b", "1", -398), 422, "adjustment_exceeds_payment")
	f.want(on("1", "refunds"), `{"refund_no":"r","amount":398}`, 422, "397 of the payment")
	f.want(on("1", "refunds"), `{"refund_no":"r","amount":397}`, 200, "refunded")
	f.booked(sums{"fees": 71, "merchant": -71})
	notified.has(t, "1 adjustment.chargeback -604", "1 refund.refunded 397")
	f.settleToday("", 200, `"carried_out":-71`)
	const entries = "GET /merchants/shop/settlements/" + today + "/entries?format=csv"
	equal(t, "the file's start", f.private(entries, "", 200, "-6.04,USD,-43.04,0.00,-43.04,CNY,7.1250,,,,a,'=拒付\n")[:4], "\uFEFFm")
	equal(t, "without a mark", f.private(entries+"&bom=false", "", 200, "")[:4], "merc")
}

func TestEveryCaseCanBeCorrectedOnce(t *testing.T) {
	f := newBusinessDay(t, map[string][]string{"cheap": {"less", "unknown"}})
	f.want(pay, card("less", 9000, ""), 200, "paid")
	f.want(pay, card("unlisted", 300, ""), 200, "paid")
	f.compareToday()
	cases := f.openCases("amount less", "long unlisted", "short")
	f.private(postAdjustment, ofCase("a", cases["amount less"], `"merchant":"shop","amount":-8500`), 400, "is about payment")
	f.private(postAdjustment, ofCase("a", cases["amount less"], `"amount":8500`), 422, "difference is -8500")
	f.private(postAdjustment, ofCase("a", cases["amount less"], `"amount":-8500,"fee":-91`), 422, "90 of the payment's fee")
	f.private("GET /reports/"+today, "", 200, "statements: 3;")
	for range 2 {
		f.private(postAdjustment, ofCase("a", cases["amount less"], `"amount":-8500,"fee":-85`), 200, `"refundable":500`)
		f.private(postAdjustment, ofCase("b", cases["short"], `"merchant":"shop","amount":500,"fee":5`), 200, "")
	}
	f.private(postAdjustment, ofCase("c", cases["short"], `"merchant":"shop","amount":500`), 409, "already ended")
	f.private(postAdjustment, chargeback("d", "unlisted", -299), 200, "")
	f.private(cases["long unlisted"], `{"action":"reverse","reason":"r"}`, 409, "has an adjustment")
	f.private(postAdjustment, `{"adjustment_no":"e","channel":"cheap","currency":"CNY","amount":-7,"reason":"its fee"}`, 200, "")
	f.compareToday()
	f.openCases("long unlisted")
	f.booked(sums{"channel:cheap": -994, "adjustments": -7, "fees": 13, "merchant": 988})

	f.statementOf(gateway.PaymentID("shop", "less") + "p1")
	f.compareToday()
	f.private(postAdjustment, ofCase("f", f.openCases("long unlisted", "revised")["revised"], `"merchant":"shop","amount":-500`), 200, "")
	f.compareToday()
	f.openCases("long unlisted")
}

func TestWhatWasCollectedAndNotReturnedCanBeRefunded(t *testing.T) {
	f := newBusinessDay(t, map[string][]string{"cheap": {"declined", "refunded", "twice"}})
	for _, orderNo := range []string{"declined", "twice"} {
		f.want(pay, strings.Replace(card(orderNo, 500, ""), goodCard, declinedCard, 1), 422, "failed")
	}
	f.private(pay, fromBalance("twice", 500, ""), 200, "paid")
	f.want(pay, card("refunded", 500, ""), 200, "paid")
	f.want(pay, card("unlisted", 500, ""), 200, "paid")
	f.want(on("refunded", "refunds"), `{"refund_no":"lost","amount":400}`, 200, "refunded")
	f.compareToday()
	cases := f.openCases("long refunded", "long unlisted", "state declined", "state twice")
	f.private(cases["long refunded"], `{"action":"reverse","reason":"r"}`, 200, "")
	f.private(cases["long unlisted"], `{"action":"reverse","reason":"r"}`, 200, "")
	f.private(cases["state declined"], `{"action":"book","reason":"r"}`, 200, "")
	f.private(cases["state twice"], `{"action":"book","reason":"r"}`, 409, "duplicate_order")
	f.private(postAdjustment, ofCase("a", cases["state twice"], `"amount":500`), 200, "")
	paid := f.private("GET /payments?state=paid&method=card", "", 200, `"declined"`)
	equal(t, "the reversed payment is listed as paid", strings.Contains(paid, "unlisted"), false)
	f.private("GET /payments?state=failed", "", 200, `"order_no":"unlisted","method":"card","state":"failed","reason":"reversed"`)
	for _, orderNo := range []string{"declined", "refunded", "twice"} {
		f.want(on(orderNo, "refunds"), `{"refund_no":"r","amount":501}`, 422, "refund_exceeds_payment")
		f.want(on(orderNo, "refunds"), `{"refund_no":"r","amount":500}`, 200, "refunded")
		f.private("GET /payments/"+gateway.PaymentID("shop", orderNo), "", 200, `"refunded":500`)
	}
	f.booked(sums{"buyers": -500, "fees": 15, "merchant": 485})
}

func TestATopUpThatIsTakenBackLeavesADebt(t *testing.T) {
	f := newBusinessDay(t, map[string][]string{"cheap": {"disputed"}})
	f.want(pay, card("unlisted", 700, `,"top_up":"ann"`), 200, "paid")
	f.want(pay, card("disputed", 500, `,"top_up":"ann"`), 200, "paid")
	f.private("POST /accounts/withdrawals", `{"kind":"buyer","id":"ann","withdrawal_no":"w","amount":11200}`, 204, "")
	f.compareToday()
	f.private(f.openCases("long unlisted")["long unlisted"], `{"action":"reverse","reason":"r"}`, 200, "")
	f.private(postAdjustment, chargeback("a", "disputed", -200), 200, "")
	f.private("POST /payments/"+gateway.PaymentID("shop", "disputed")+"/refunds", `{"refund_no":"r","amount":1}`, 422, "insufficient_funds")
	f.private("GET /audit?buyer=ann", "", 200, `"outcome":"refused"`)
	f.private("GET /buyers/ann", "", 200, `"debt":900`)
	f.private("GET /state", "", 200, `"faults":[]`)
	f.private(postAdjustment, `{"adjustment_no":"b","buyer":"anne","amount":-1,"reason":"r"}`, 404, "")
	f.private(postAdjustment, `{"adjustment_no":"b","buyer":"ann","amount":800,"reason":"written off"}`, 200, "")
	_, sum := f.history("ann")
	equal(t, "the history's sum", sum, -100)
	equal(t, "debts", f.dailyReport().Buyers[0].Debts, 100)
}

func TestAnOlderFormatRefusesWhatItsProcessesWouldDrop(t *testing.T) {
	f := newBusinessDay(t, nil)
	f.formats["payments"] = 5
	f.audited.Store(false)
	f.private(postAdjustment, chargeback("a", "1", -1), 409, "--upgrade-format")
	f.private("POST /merchants/shop/hold", `{"held":true,"reason":"r"}`, 409, "--upgrade-format")
	f.private("PATCH /settings", `{"require_reconciliation":true}`, 409, "--upgrade-format")
	f.private("POST /v1/transfers", `{"from":"ann","to":"bob","transfer_no":"t","amount":1}`, 400, "--upgrade-format")
}

// statementOf makes the channel cheap list some order numbers, with 500 each.
func (f *joinedFixture) statementOf(lines ...string) {
	f.bill = func(name, _ string) (channel.File, error) {
		if name != "cheap" {
			return channel.File{}, channel.ErrEmptyDay
		}
		var text []byte
		for _, order := range lines {
			text = fmt.Appendf(text, "%s,500,%d,OK\n", order, time.Date(2026, 11, 20, 2, 0, 0, 0, time.UTC).Unix())
		}
		return channel.File{Name: "20261120.csv", Data: fmt.Appendf(text, "T,%d,%d\n", len(lines), 500*len(lines))}, nil
	}
}

func TestASecondChargeIsRefundedAtItsOwnChannel(t *testing.T) {
	f := newBusinessDay(t, map[string][]string{"cheap": {"1"}})
	f.losing(map[string]loss{"cheap start": notSent})
	f.want(pay, card("1", 500, ""), 200, "dear")
	f.compareToday()
	f.private(postAdjustment, ofCase("a", f.openCases("long 1", "state 1")["state 1"], `"amount":500`), 200, "")
	f.want(on("1", "refunds"), `{"refund_no":"both","amount":501}`, 422, "refund_exceeds_payment")
	for _, name := range []string{"cheap", "dear"} {
		f.want(on("1", "refunds"), `{"refund_no":"`+name+`","amount":500}`, 200, "channel:"+name)
		equal(t, "refunds at "+name, f.count(name+" refund"), 1)
	}
	f.booked(sums{"fees": 5, "merchant": -5})
}

func TestADifferenceIsNotAdjustedBesideAnotherPosting(t *testing.T) {
	f, id := newBusinessDay(t, nil), gateway.PaymentID("shop", "1")
	f.want(pay, card("1", 500, ""), 200, "paid")
	f.want(on("1", "refunds"), `{"refund_no":"lost","amount":100}`, 200, "refunded")
	f.statementOf(id+"p1", id+"p1")
	f.compareToday()
	cases := f.openCases("duplicate 1", "long 1")
	f.private(postAdjustment, ofCase("b", cases["duplicate 1"], `"amount":500`), 200, "")
	f.private(cases["long 1"], `{"action":"reverse","reason":"r"}`, 409, "has an adjustment")
	f.step()
	f.statementOf("other", id+"p1", id+"p1")
	f.compareToday()
	moved := f.openCases("long 1", "short")["short"]
	f.private(postAdjustment, ofCase("c", cases["duplicate 1"], `"amount":500`), 409, "already ended")
	f.private(postAdjustment, ofCase("e", moved, `"merchant":"shop","amount":500`), 200, "")

	f.losing(map[string]loss{"cheap refund": responseLost})
	f.want(on("1", "refunds"), `{"refund_no":"open","amount":50}`, 202, "processing")
	_, err := f.gateway.PrepareAdjustment(t.Context(), id, gateway.AdjustmentRequest{ID: "d", Channel: "cheap", Amount: -50}, &recon.Finding{Channel: "cheap", Key: id + "p1/" + id + "r2"})
	equal(t, fmt.Sprint("the case of an open refund gets ", err), strings.Contains(fmt.Sprint(err), "/resolve"), true)
}

func TestAConvertedRefundsMessageHasItsSettlementAmount(t *testing.T) {
	f := newBusinessDay(t, nil)
	var published []byte
	f.Publish = func(_ context.Context, _ string, _ []string, values [][]byte) error {
		published = slices.Concat(values...)
		return nil
	}
	f.messages.Publish = f.Publish
	f.configure(`,"subscribers":{"sales":{"topic":"sales"}}`)
	f.want(pay, strings.Replace(card("1", 1000, ""), "CNY", "USD", 1), 200, "paid")
	f.want(on("1", "refunds"), `{"refund_no":"r","amount":200}`, 200, "refunded")
	f.booked(sums{"channel:cheap": 0, "exchange": -5700, "fees": 71, "merchant": 5629})
	equal(t, string(published), bytes.Contains(published, []byte(`"settlement_currency":"CNY","gross":1425`)), true)
}
