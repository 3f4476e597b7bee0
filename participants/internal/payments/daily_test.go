package payments

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/daily"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/gateway"
)

// dailyReport runs the background work, and requires that today's report balances.
func (f *joinedFixture) dailyReport() (r daily.Report) {
	f.t.Helper()
	_, openingErr := f.books.PostOpening(f.t.Context())
	_, err := f.books.BookOnce(f.t.Context())
	must(f.t, errors.Join(openingErr, err))
	must(f.t, json.Unmarshal([]byte(f.private("GET /reports/"+today, "", 200, `"balanced":true,"checked":true`)), &r))
	return r
}

func TestTheDailyReportExplainsEveryCent(t *testing.T) {
	f := newBusinessDay(t, nil)
	f.step()
	points := f.subscribe("")
	points.refuse("nothing")
	before := len(f.commits)
	for range 2 {
		f.private("POST /accounts", `{"kind":"buyer","id":"bob","balance":40}`, 204, "")
		f.private("POST /accounts/deposits", `{"kind":"buyer","id":"bob","deposit_no":"d","amount":600,"reason":"<b>wire"}`, 204, "")
		f.private("POST /accounts/withdrawals", `{"kind":"buyer","id":"ann","withdrawal_no":"w","amount":2000}`, 204, "")
	}
	for _, tx := range f.commits[before:] {
		equal(t, "durability", tx.Options.Durability, client.Global)
	}
	f.private(pay, fromBalance("1", 1000, ""), 200, "paid")
	f.want(pay, strings.Replace(card("2", 1000, ""), "CNY", "USD", 1), 200, "paid")
	f.private("POST /payments/"+gateway.PaymentID("shop", "2")+"/refunds", `{"refund_no":"r","amount":200,"reason":"damaged"}`, 200, "")
	f.alter("payments", "DELETE FROM shop_outbox")
	f.settleToday(`,"reason":"weekly run"`, 200, "")
	r := f.dailyReport()
	equal(t, "CNY", r.Currencies[0].Closing, daily.Amounts{Bank: -1360, Payouts: -6619, Exchange: 5700, BroughtForward: 10000, Money: 7721, Buyers: 7640, Fees: 81})
	equal(t, "USD", r.Currencies[1].Closing, daily.Amounts{Channels: 800, Exchange: -800})
	f.private("GET /reports/"+today+"?format=csv", "", 200, "CNY,balance.withdrawal,,1,0.00,-20.00,")
	f.private("GET /reports/"+today+"?format=html", "", 200, "&lt;b&gt;wire")
	for kind, reason := range map[string]string{"balance.deposit": "<b>wire", "refund.refunded": "damaged", "settlement.completed": "weekly run"} {
		f.private("GET /reports/"+today+"/entries?format=csv&type="+kind, "", 200, ",unauthenticated,"+reason+",")
	}
	f.private("GET /audit?buyer=bob", "", 200, `"number":"d","amount":600,"currency":"CNY","old":{"balance":40},"new":{"balance":640}`)
	f.after(24 * time.Hour)
	points.has(t, " balance.deposit 600", " balance.opening 40", " balance.withdrawal 2000", "1 payment.paid 1000", "2 payment.paid 1000", "2 refund.refunded 200")

	f.private(postAdjustment, chargeback("a", "2", -800), 200, "")
	f.moveToEmptyRegion()
	f.replay(func(client.Branch) bool { return true })
	later := f.dailyReport()
	equal(t, "the day in another region", later.Currencies, r.Currencies)
	equal(t, "its actions", len(later.Actions), len(r.Actions))
	f.alter("payments", `UPDATE shop_account SET state = replace(state, '"deposited":600', '"deposited":601')`)
	f.private("GET /reports/"+today, "", 200, `"balanced":false,"checked":true,"faults":["the buyers' accounts differ from the books by`)
	f.reports.Pause = func() {
		f.alter("payments", `UPDATE shop_account SET state = replace(state, '"deposited":601', '"deposited":602')`)
	}
	f.private("GET /reports/"+today, "", 200, `"checked":false,"unconfirmed":["the buyers'`)
}

func TestTheOpeningBalanceFollowsEarlierMoney(t *testing.T) {
	f := newJoined(t, func(f *joinedFixture) {
		f.clockMS.Store(time.Date(2026, 11, 20, 2, 0, 0, 0, time.UTC).UnixMilli())
		f.step()
		f.private("POST /accounts", `{"kind":"merchant","id":"shop"}`, 204, "")
		f.private("POST /accounts/deposits", `{"kind":"buyer","id":"ann","deposit_no":"d","amount":50}`, 204, "")
		f.private(pay, fromBalance("1", 1000, ""), 200, "paid")
		f.step()
	})
	f.private("POST /accounts/deposits", `{"kind":"buyer","id":"ann","deposit_no":"d","amount":50}`, 204, "")
	for range 2 {
		equal(t, "after the upgrade", f.dailyReport().Currencies[0].Closing, daily.Amounts{BroughtForward: 9050, Money: 9050, Buyers: 9050})
	}
	f.private("POST /merchants/shop/earlier-income", `{"reason":"still owed"}`, 202, "")
	f.after(time.Minute)
	f.booked(sums{"opening": -9050, "buyers": 8050, "merchant": 1000})
	equal(t, "after the adoption", f.dailyReport().Currencies[0].Closing, daily.Amounts{BroughtForward: 10050, Money: 10050, Buyers: 9050, Merchants: 1000})
}

func TestATransferMovesMoneyOnce(t *testing.T) {
	f := newBusinessDay(t, nil)
	f.configure(`,"risk":[{"name":"large","when":"payer == 'ann' && amount == 77","action":"deny"}]`)
	f.private("POST /accounts", `{"kind":"buyer","id":"bob"}`, 204, "")
	f.private("POST /accounts", `{"kind":"buyer","id":"sam","currency":"USD"}`, 204, "")
	f.private("POST /accounts/withdrawals", `{"kind":"buyer","id":"ann","withdrawal_no":"a","amount":1}`, 204, "")
	transfer := func(to, number string, amount, status int, text string) {
		t.Helper()
		f.private("POST /v1/transfers", fmt.Sprintf(`{"from":"ann","to":%q,"transfer_no":%q,"amount":%d}`, to, number, amount), status, text)
	}
	for range 2 {
		transfer("bob", "a", 300, 200, "")
		transfer("bob", "a", 301, 409, "")
		transfer("bob", "b", 9700, 422, "insufficient_funds")
		transfer("sam", "c", 1, 422, "wrong_currency")
		transfer("nobody", "d", 1, 422, "no_account")
		transfer("bob", "e", 77, 422, "risk_denied")
		transfer("ann", "f", 1, 400, "another buyer")
	}
	f.annHas(9699)
	f.private("GET /audit?routine=true", "", 200, `"to":"bob"`)
	f.private("GET /buyers/bob/history", "", 200, `"type":"transfer","amount":300`)
	equal(t, "the buyers", f.dailyReport().Buyers[0], daily.Holding{Currency: "CNY", Accounts: 9999, Books: 9999})
}

func TestRulesAndTheAuditTrailSeeATransfersRecipient(t *testing.T) {
	f := newBusinessDay(t, nil)
	f.configure(`,"risk":[{"name":"blocked","when":"recipient == 'sam'","action":"deny"}]`)
	for to, status := range map[string]int{"bob": 200, "sam": 422} {
		f.private("POST /accounts", `{"kind":"buyer","id":"`+to+`"}`, 204, "")
		f.private("POST /v1/transfers", `{"from":"ann","to":"`+to+`","transfer_no":"`+to+`","amount":5}`, status, "")
	}
	for _, query := range []string{"", "?buyer=ann", "?buyer=bob"} {
		equal(t, "the transfers in /audit"+query, strings.Count(f.private("GET /audit"+query, "", 200, ""), "balance.transfer"), 1)
	}
}

func TestAnIdempotencyKeyMakesOneTransfer(t *testing.T) {
	f := newBusinessDay(t, nil)
	f.private("POST /accounts", `{"kind":"buyer","id":"bob"}`, 204, "")
	for i, number := range []string{"a", "a", "b"} {
		r := httptest.NewRequestWithContext(t.Context(), "POST", "/v1/transfers", strings.NewReader(`{"from":"ann","to":"bob","transfer_no":"`+number+`","amount":5}`))
		r.Header.Set("Idempotency-Key", "k")
		w := operatorContract().serve(t, f.JoinedHandler(), r)
		equal(t, "the status of "+w.Body.String(), w.Code, []int{200, 200, 409}[i])
	}
	f.annHas(9995)
}

func TestEachChangeOfABuyersStatusHasOneRecord(t *testing.T) {
	f := newBusinessDay(t, nil)
	for _, status := range []string{"open", "frozen", "frozen", "open", "frozen"} {
		f.private("POST /accounts/status", `{"kind":"buyer","id":"ann","status":"`+status+`","reason":"fraud"}`, 204, "")
	}
	records := f.private("GET /audit?buyer=ann&routine=false", "", 200, `"old":{"status":"open"},"new":{"status":"frozen"}`)
	equal(t, "the records", strings.Count(records, `"reason":"fraud"`), 3)
}
