package payments

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/daily"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/refundlimit"
	api "github.com/lockstep-tx/lockstep/participants/payment"
)

const bankLayout = `{channel: house-bank, source: {url: %q}, kind: bill, format: csv, amount: minor, currency: CNY, time: unix, zone: Asia/Shanghai, day_cut: "00:00",
  accounts: [main], totals: none, fields: {transfer: {column: 1}, amount: {column: 2}, time: {column: 3}}, name: '^(?P<day>\d{8})\.csv$', signature: {type: none}}`

// withBank returns the function that publishes a day's statement. Each line has a reference and an amount.
func (d *troubledDays) withBank() (publish func(day int, lines ...string)) {
	dir := d.t.TempDir()
	path := filepath.Join(d.t.TempDir(), "bank.yaml")
	must(d.t, os.WriteFile(path, fmt.Appendf(nil, bankLayout, dir), 0o600))
	mapping, err := LoadBankMapping(path, d.Channels)
	must(d.t, err)
	d.dayEnd.Bank = mapping
	return func(day int, lines ...string) {
		var text []byte
		for _, line := range lines {
			text = fmt.Appendf(text, "%s,%d\n", line, firstMorning.AddDate(0, 0, day).Unix())
		}
		must(d.t, os.WriteFile(filepath.Join(dir, strings.ReplaceAll(dayNumbered(day), "-", "")+".csv"), text, 0o600))
	}
}

func (d *troubledDays) reportOf(day int) (r daily.Report) {
	d.t.Helper()
	_, err := d.books.PostOpening(d.t.Context())
	must(d.t, err)
	must(d.t, json.Unmarshal([]byte(d.private("GET /reports/"+dayNumbered(day), "", 200, `"balanced":true`)), &r))
	return r
}

func (d *troubledDays) bankCases(want ...string) (ids map[string]string) {
	d.t.Helper()
	ids, got := map[string]string{}, map[string]bool{}
	for _, c := range d.cases() {
		name := fmt.Sprint(c.Class, " ", c.Correction)
		ids[name], got[name] = c.ID, true
	}
	wanted := map[string]bool{}
	for _, name := range want {
		wanted[name] = true
	}
	equal(d.t, "the open cases", got, wanted)
	return ids
}

func TestTheBooksFollowTheBank(t *testing.T) {
	d := withSales(t, "1", "2")
	publish := d.withBank()
	d.endDay(0, 200, "has 0 of the day's 1 files")
	d.private("GET /reports/"+today, "", 200, "the bank's statement of this day was not compared")
	d.today = 1
	d.list(&troubledSale{id: d.want(pay, card("3", 1000, ""), 200, "paid").ID}, "SALE", 0, 1000)
	equal(t, "the remittance", d.adjust(jsonBody{"type": "remittance", "channel": "cheap", "currency": "CNY", "amount": 1500}), 200)
	for _, amount := range []int{9000, -9000} {
		equal(t, "a mistake and its undoing", d.adjust(jsonBody{"type": "remittance", "channel": "cheap", "currency": "CNY", "amount": amount}), 200)
	}
	equal(t, "what the channel owes", d.reportOf(1).Receivables, []daily.Receivable{{Channel: "cheap", Currency: "CNY", Amount: 1500, Since: today}})

	publish(0, "interest,3")
	publish(1, "ACQ 17,1500", "ACQ 18,500", "shop:"+today+",-1980", "shop:"+today+",1980")
	d.endDay(1, 200, `"matched":2`)
	cases := d.bankCases("short 3", "short 500", "short 1980")
	equal(t, "a wrong amount", d.adjust(jsonBody{"type": "bank", "case": cases["short 3"], "amount": 30}), 422)
	equal(t, "a wrong type", d.adjust(jsonBody{"case": cases["short 3"], "amount": 3}), 400)
	equal(t, "the interest", d.adjust(jsonBody{"type": "bank", "case": cases["short 3"], "amount": 3}), 200)
	equal(t, "a remittance without its case", d.adjust(jsonBody{"type": "remittance", "channel": "cheap", "currency": "CNY", "amount": 500}), 200)
	equal(t, "the same with its case", d.adjust(jsonBody{"type": "remittance", "channel": "cheap", "case": cases["short 500"], "amount": 500}), 409)
	equal(t, "more than was paid", d.adjust(jsonBody{"type": "returned_payout", "merchant": "shop", "amount": 19800}), 422)
	equal(t, "the returned payout", d.adjust(jsonBody{"type": "returned_payout", "merchant": "shop", "case": cases["short 1980"], "amount": 1980}), 200)
	d.bankCases()
	equal(t, "what the channel owes", d.reportOf(2).Receivables, []daily.Receivable{{Channel: "cheap", Currency: "CNY", Amount: 1000, Since: dayNumbered(1)}})
	d.private("GET /reports/"+dayNumbered(2)+"?format=html", "", 200, "Returned payouts")

	publish(2, "shop:"+dayNumbered(1)+",-990")
	d.endDay(2, 200, "")
	d.private("GET /merchants/shop/settlements/"+dayNumbered(2), "", 200, `"amount":1980`)
	for day := 3; day <= 6; day++ {
		d.bankCases()
		publish(day)
		d.endDay(day, 200, "")
	}
	d.bankCases("long 1980")
	closing := d.reportOf(7).Currencies[0].Closing
	equal(t, "the books' bank balance less the open case", closing.Bank+closing.Payouts+1980, 3+1500+500-990)
}

func TestARefundLimitBoundsTheDebtThatARepaymentEnds(t *testing.T) {
	d := withSales(t, "1", "2")
	d.private(pay, fromBalance("3", 100, ""), 200, "paid")
	d.endDay(0, 200, "")
	d.private("POST /merchants/shop/refund-limit", `{"reason":"r"}`, 400, "max_debt")
	d.private("POST /merchants/shop/refund-limit", `{"max_debt":500,"reason":"closing down"}`, 200, `"max_debt":500`)
	owed, err := d.owedTo(t.Context(), "shop")
	must(t, err)
	d.losing(map[string]loss{"cheap refund": responseLost})
	d.want(on("1", "refunds"), fmt.Sprintf(`{"refund_no":"open","amount":%d}`, owed["CNY"]+450), 202, "processing")
	d.want(on("2", "refunds"), `{"refund_no":"r","amount":51}`, 422, "cover 50 more")
	d.private(refundBalance("3"), `{"refund_no":"r","amount":51}`, 422, "refund_limit")
	for range 2 {
		d.private(refundBalance("3"), `{"refund_no":"r","amount":50}`, 200, "")
	}
	d.want(on("2", "refunds"), `{"refund_no":"r","amount":1}`, 422, "cover 0 more")
	d.private("POST /merchants/shop/refund-limit", `{"remove":true,"reason":"r"}`, 200, "{}")
	d.losing(nil)
	d.want(on("2", "refunds"), `{"refund_no":"r","amount":1000}`, 200, "refunded")

	debtors := d.reportOf(1).Debtors
	equal(t, "the merchants in debt", len(debtors), 1)
	equal(t, "more than the debt", d.adjust(jsonBody{"type": "repayment", "merchant": "shop", "amount": 10000}), 422)
	equal(t, "undoing none", d.adjust(jsonBody{"type": "repayment", "merchant": "shop", "amount": -1}), 422)
	equal(t, "a repayment", d.adjust(jsonBody{"type": "repayment", "merchant": "shop", "amount": 300}), 200)
	equal(t, "the debt", d.reportOf(1).Debtors, []daily.Debtor{{Merchant: "shop", Currency: "CNY", Debt: debtors[0].Debt - 300}})
}

func TestAPostingEndsTheCaseThatItNames(t *testing.T) {
	d := withSales(t)
	publish := d.withBank()
	publish(0, ",-7")
	d.endDay(0, 200, "")
	d.clockMS.Store(firstMorning.AddDate(0, 0, 35).UnixMilli())
	equal(t, "the bank's fee", d.adjust(jsonBody{"type": "bank", "case": d.bankCases("short -7")["short -7"], "amount": -7}), 200)
	for _, day := range []int{35, 73, 74, 75, 76} {
		publish(day)
		d.endDay(day, 200, "")
		d.bankCases()
	}
	equal(t, "the bank's balance after its line has expired", d.reportOf(76).Bank[0].Balance, -7)
}

func TestAPayoutComesBackOnce(t *testing.T) {
	d := withSales(t, "1")
	d.endDay(0, 200, "")
	d.today = 1
	d.list(&troubledSale{id: d.want(pay, card("2", 3000, ""), 200, "paid").ID}, "SALE", 0, 3000)
	d.endDay(1, 200, "")
	for _, step := range [][2]int{{1990, 422}, {-990, 422}, {990, 200}, {990, 422}, {-990, 200}, {990, 200}} {
		equal(t, fmt.Sprint("the return of ", step[0]), d.adjust(jsonBody{"type": "returned_payout", "merchant": "shop", "amount": step[0]}), step[1])
	}
}

func TestAPayoutLeavesWhatLaterRefundsNeedUnderALimit(t *testing.T) {
	d := withSales(t, "1", "2")
	d.private("POST /merchants/shop/refund-limit", `{"max_debt":100,"reason":"r"}`, 200, "")
	d.clockMS.Store(firstMorning.AddDate(0, 0, 1).UnixMilli())
	d.want(on("1", "refunds"), `{"refund_no":"ended","amount":500}`, 200, "refunded")
	d.losing(map[string]loss{"cheap refund": responseLost})
	d.want(on("2", "refunds"), `{"refund_no":"open","amount":300}`, 202, "processing")
	d.endDay(0, 200, "")
	equal(t, "the payouts", d.paidOut(), 1980-500-300+100)
}

func TestACaseReturnsAPayoutOnceAndToItsOwnMerchant(t *testing.T) {
	d := withSales(t, "1")
	publish := d.withBank()
	d.addMerchant("other", "")
	d.endDay(0, 200, "")
	d.today = 1
	d.list(&troubledSale{id: d.want(pay, card("2", 3000, ""), 200, "paid").ID}, "SALE", 0, 3000)
	publish(1, "shop:"+today+",-990", "shop:"+today+",990", "shop:"+today+",990")
	d.endDay(1, 200, "")
	for _, step := range []struct {
		merchant string
		status   int
	}{{"other", 400}, {"shop", 200}, {"shop", 422}} {
		body := jsonBody{"type": "returned_payout", "merchant": step.merchant, "case": d.bankCases("short 990")["short 990"], "amount": 990}
		equal(t, "the return to "+step.merchant, d.adjust(body), step.status)
	}
}

func TestALostPaymentsReservationStopsNoSettlement(t *testing.T) {
	d := withSales(t, "1")
	d.private("POST /merchants/shop/refund-limit", `{"max_debt":0,"reason":"r"}`, 200, "")
	must(t, d.refundLimits.Admit(t.Context(), "shop", refundlimit.Refund{Payment: api.PaymentID("shop", "lost"), Number: "r", Amount: 5, Currency: "CNY"}))
	d.endDay(0, 200, `"settled":true`)
	equal(t, "the payouts", d.paidOut(), 990)
}

func TestAPayoutWithAnotherAmountAtTheBankDiffersOnlyByTheRest(t *testing.T) {
	d := withSales(t, "1")
	publish := d.withBank()
	d.endDay(0, 200, "")
	d.step()
	d.private("POST /accounts/deposits", `{"kind":"buyer","id":"ann","deposit_no":"d","amount":50}`, 204, "")
	d.dailyReport()
	publish(0)
	publish(1, "shop:"+today+",-999")
	d.endDay(1, 200, "")
	report := d.reportOf(1).Bank[0]
	equal(t, "the books, and the bank", []int64{report.Books, report.Balance}, []int64{50 - 990, -999})
	d.private("GET /reports/"+dayNumbered(1)+"?format=html", "", 200, "opening balances without a line")
	equal(t, "the rest", d.adjust(jsonBody{"type": "returned_payout", "merchant": "shop", "case": d.bankCases("amount -9")["amount -9"], "amount": -9}), 200)
	d.bankCases()
}

func TestAPayoutThatComesBackWithoutItsChargeCountsAsThatPayout(t *testing.T) {
	d := withSales(t, "1")
	publish := d.withBank()
	d.endDay(0, 200, "")
	d.today = 1
	d.list(&troubledSale{id: d.want(pay, card("2", 3000, ""), 200, "paid").ID}, "SALE", 0, 3000)
	publish(1, "shop:"+today+",-990", "shop:"+today+",975")
	d.endDay(1, 200, "")
	equal(t, "the whole payout", d.adjust(jsonBody{"type": "returned_payout", "merchant": "shop", "amount": 990}), 200)
	equal(t, "its line too", d.adjust(jsonBody{"type": "returned_payout", "merchant": "shop", "case": d.bankCases("short 975")["short 975"], "amount": 975}), 422)
}

func TestABankLineThatAReissueDropsQuestionsItsPostingAtOnce(t *testing.T) {
	d := withSales(t)
	publish := d.withBank()
	publish(0, "charge,-25")
	d.endDay(0, 200, "")
	equal(t, "the charge", d.adjust(jsonBody{"type": "bank", "case": d.bankCases("short -25")["short -25"], "amount": -25}), 200)
	publish(0)
	d.endDay(0, 200, "")
	equal(t, "its undoing", d.adjust(jsonBody{"type": "bank", "case": d.bankCases("long 25")["long 25"], "amount": 25}), 200)
	d.bankCases()
}
