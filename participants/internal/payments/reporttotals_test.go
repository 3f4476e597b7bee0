package payments

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/daily"
)

func (d *troubledDays) storeTotals() {
	d.t.Helper()
	d.dailyReport()
	_, err := d.closeYesterday(d.t.Context())
	must(d.t, err)
}

// requireSameFigures compares a report that starts from stored totals with one that reads everything.
func (d *troubledDays) requireSameFigures(day int) {
	d.t.Helper()
	figures := func(query, text string) (r daily.Report) {
		must(d.t, json.Unmarshal([]byte(d.private("GET /reports/"+dayNumbered(day)+query, "", 200, text)), &r))
		return daily.Report{Currencies: r.Currencies, Receivables: r.Receivables, Debtors: r.Debtors, Balanced: r.Balanced, Checked: r.Checked}
	}
	stored := figures("", "were last checked at")
	equal(d.t, fmt.Sprint("the report of day ", day), stored, figures("?check=true", `"balanced":true`))
}

func TestALargeDeploymentsReportsStartFromStoredTotals(t *testing.T) {
	d := withSales(t, "1", "2")
	d.reports.LargeFrom = 1
	d.step()
	d.private(pay, fromBalance("3", 100, ""), 200, "paid")
	d.endDay(0, 200, "")
	d.storeTotals()
	d.want(on("1", "refunds"), `{"refund_no":"r","amount":700}`, 200, "refunded")
	d.want(pay, card("4", 500, ""), 200, "paid")
	equal(t, "the remittance", d.adjust(jsonBody{"type": "remittance", "channel": "cheap", "currency": "CNY", "amount": 1400}), 200)
	d.requireSameFigures(1)
	d.private("GET /reports/"+dayNumbered(1), "", 200, `"amount":400,"since":"`+dayNumbered(1)+`"}],"debtors":[{"merchant":"shop"`)
	d.clockMS.Add((24 * time.Hour).Milliseconds())
	d.want(pay, card("5", 900, ""), 200, "paid")
	for _, day := range []int{2, 1, 0} {
		d.requireSameFigures(day)
	}

	d.alter("gateway", "UPDATE gateway_record SET state = 'unreadable' WHERE kind = 'payment' AND updated_ms < "+fmt.Sprint(firstMorning.Add(time.Hour).UnixMilli()))
	for day := range 3 {
		d.private("GET /reports/"+dayNumbered(day), "", 200, `"balanced":true`)
	}
}

func TestAnUndoneRemittanceKeepsTheAgeOfAReceivableInALargeDeployment(t *testing.T) {
	d := withSales(t, "1")
	d.reports.LargeFrom = 1
	d.step()
	equal(t, "the remittance", d.adjust(jsonBody{"type": "remittance", "channel": "cheap", "currency": "CNY", "amount": 1000}), 200)
	d.endDay(0, 200, "")
	d.storeTotals()
	equal(t, "its undoing", d.adjust(jsonBody{"type": "remittance", "channel": "cheap", "currency": "CNY", "amount": -1000}), 200)
	d.private("GET /reports/"+dayNumbered(1), "", 200, `"amount":1000,"since":"`+today+`"`)
}

func TestAStoredDayHidesNoFaultOfTheBooks(t *testing.T) {
	d := withSales(t, "1")
	d.reports.LargeFrom = 1
	d.step()
	d.endDay(0, 200, "")
	d.storeTotals()
	d.alter("gateway", `UPDATE gateway_record SET state = replace(state, '"balance|fees|CNY":10', '"balance|fees|CNY":11')`)
	d.reports.Pause = func() { d.want(pay, card(fmt.Sprint(d.clockMS.Add(1)), 1, ""), 200, "paid") }
	d.private("GET /reports/"+dayNumbered(1), "", 200, "account fees of shop differs")
	d.reports.Pause = func() {}
	for _, report := range []string{dayNumbered(1), today + "?check=true", today} {
		d.private("GET /reports/"+report, "", 200, "account fees of shop differs from its postings by 0.01")
	}
}

func TestAFaultOfTheBuyersStaysInTheReportsUntilItIsRepaired(t *testing.T) {
	d := withSales(t, "1")
	d.reports.LargeFrom = 1
	d.step()
	d.private("POST /accounts/deposits", `{"kind":"buyer","id":"ann","deposit_no":"d","amount":600}`, 204, "")
	d.endDay(0, 200, "")
	d.storeTotals()
	d.alter("payments", `UPDATE shop_account SET state = replace(state, '"deposited":600', '"deposited":601')`)
	d.clockMS.Add((24 * time.Hour).Milliseconds())
	_, err := d.closeYesterday(t.Context())
	must(t, err)
	d.reports.Pause = func() {
		d.step()
		d.private("POST /accounts", fmt.Sprintf(`{"kind":"buyer","id":"b%d","balance":1}`, d.clockMS.Add(1)), 204, "")
	}
	_, err = d.closeYesterday(t.Context())
	must(t, err)
	d.reports.Pause = func() {}
	for day := 1; day <= 2; day++ {
		d.private("GET /reports/"+dayNumbered(day), "", 200, `"balanced":false`)
	}
	d.alter("payments", `UPDATE shop_account SET state = replace(state, '"deposited":601', '"deposited":600')`)
	d.storeTotals()
	d.requireSameFigures(2)
}

func TestAnEndedDayKeepsItsZone(t *testing.T) {
	d := withSales(t, "1")
	d.clockMS.Add((15 * time.Hour).Milliseconds())
	d.want(pay, card("after midnight", 500, ""), 200, "paid")
	d.endDay(0, 200, "")
	d.private("PATCH /settings", `{"zone":"UTC"}`, 200, "")
	first, second := d.reportOf(0), d.reportOf(1)
	equal(t, "the zones", first.Zone+" "+second.Zone, "Asia/Shanghai UTC")
	equal(t, "the first day's channels", first.Currencies[0].Closing.Channels, 1000)
	equal(t, "the second day's start", second.Currencies[0].Opening, first.Currencies[0].Closing)
	equal(t, "the later sale is listed", strings.Contains(d.private("GET /reports/"+dayNumbered(1)+"/entries", "", 200, ""), "after midnight"), true)
}

func TestTwoPaymentsOfOnePriceInFlightConfirmNoFault(t *testing.T) {
	f := newBusinessDay(t, nil)
	f.dailyReport()
	f.private(pay, fromBalance("1", 999, ""), 200, "paid")
	f.alter("payments", "DELETE FROM shop_outbox") // The buyer is debited, and the order has not arrived.
	f.reports.Pause = func() { f.private(pay, fromBalance("2", 999, ""), 200, "paid") }
	f.private("GET /reports/"+today, "", 200, `"balanced":true,"checked":false`)
}
