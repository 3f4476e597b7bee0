package payments

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/channel"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/dayend"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/gateway"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/history"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
	"github.com/lockstep-tx/lockstep/region/reconcile/channelfile"
	recon "github.com/lockstep-tx/lockstep/region/reconcile/dayend"
)

// withSales returns a channel that lists each order on its first day, with 1000.
func withSales(t *testing.T, orderNos ...string) *troubledDays {
	d := &troubledDays{joinedFixture: newJoined(t, func(f *joinedFixture) { f.clockMS.Store(firstMorning.UnixMilli()) })}
	d.useModelLayout()
	d.bill = d.statement
	d.configure(`,"require_reconciliation":true`)
	for _, orderNo := range orderNos {
		s := &troubledSale{orderNo: orderNo, id: d.want(pay, card(orderNo, 1000, ""), 200, "paid").ID, amount: 1000}
		d.sales = append(d.sales, s)
		d.list(s, "SALE", 0, s.amount)
	}
	return d
}

// endDay ends a day on a later morning.
func (d *troubledDays) endDay(n, status int, text string) {
	d.t.Helper()
	d.clockMS.Store(max(d.clockMS.Load(), firstMorning.AddDate(0, 0, n+1).UnixMilli()) + time.Minute.Milliseconds())
	d.private("POST /day-end", fmt.Sprintf(`{"day":%q}`, dayNumbered(n)), status, text)
}

func TestAPaymentIsCarriedUntilALineConfirmsIt(t *testing.T) {
	d := withSales(t, "listed", "late")
	d.lines[1].day = 1
	d.endDay(0, 200, "")
	d.private("GET /merchants/shop/settlements/"+today, "", 200, `"amount":990,"carried_out":990,"withheld":990`)
	late := d.openCases("long late")["long late"]
	d.endDay(1, 200, "")
	d.openCases()
	d.private(late, `{"action":"reverse","reason":"r"}`, 409, "already ended")
	equal(t, "the payouts", d.paidOut(), 1980)
}

func TestAWaiverOrAClosedCaseReleasesAnUnconfirmedPayment(t *testing.T) {
	d := withSales(t, "closed", "waived")
	d.lines = nil
	d.endDay(0, 200, "")
	d.private(d.openCases("long closed", "long waived")["long closed"], `{"action":"close","reason":"confirmed by phone"}`, 200, "")
	d.endDay(1, 200, "")
	equal(t, "the payouts after the close", d.paidOut(), 990)
	d.private("POST /settlements", `{"cycle":"`+dayNumbered(2)+`","early":true,"waiver":"urgent"}`, 200, `"amount":990`)
}

func TestASecondLineOpensACaseInWhicheverOrderTheDaysAreCompared(t *testing.T) {
	for _, days := range [][]int{{0, 1}, {1, 0}} {
		t.Run(fmt.Sprint(days), func(t *testing.T) {
			d := withSales(t, "twice")
			d.list(d.sales[0], "SALE", 1, 1000)
			d.clockMS.Store(firstMorning.AddDate(0, 0, 2).UnixMilli())
			for _, day := range days {
				d.private("POST /day-end", fmt.Sprintf(`{"day":%q,"settle":false}`, dayNumbered(day)), 200, "")
			}
			d.openCases("duplicate twice")
			d.lines = d.lines[:1]
			d.endDay(1, 200, "")
			d.openCases()
		})
	}
}

func TestAnUnreadableReissueRemovesNoDisputeAndStopsThePayout(t *testing.T) {
	d := withSales(t, "disputed", "other")
	dispute := d.list(d.sales[0], "CHARGEBACK", 0, -300)
	d.clockMS.Store(firstMorning.AddDate(0, 0, 1).UnixMilli())
	d.private("POST /day-end", `{"day":"`+today+`","settle":false}`, 200, "")
	dispute.unreadable = true
	d.endDay(0, 503, "unreadable")
	d.openCases("bad-line", "dispute disputed", "uncompared")
	d.private("POST /settlements", `{"cycle":"`+today+`"}`, 409, "uncompared")
	d.want(on("disputed", "refunds"), `{"refund_no":"r","amount":701}`, 422, "300 is disputed")
}

func TestAnEarlierVersionDoesNotReplaceItsReissue(t *testing.T) {
	d := withSales(t, "1")
	d.bill = func(name, day string) (channel.File, error) {
		file, err := d.statement(name, day)
		if name == "cheap" {
			d.bill = d.statement
			d.list(d.sales[0], "CHARGEBACK", 0, -300)
			d.endDay(0, 200, "")
		}
		return file, err
	}
	d.endDay(0, 503, "another comparison")
	equal(t, "disputed", d.get("1").Disputed, 300)
}

func TestACreditIsBounded(t *testing.T) {
	d := withSales(t, "won", "disputed")
	d.list(d.sales[1], "CHARGEBACK", 0, -300)
	d.private(postAdjustment, chargeback("a", "won", -300), 200, "")
	equal(t, "a mistyped credit", d.adjust(jsonBody{"payment": d.sales[0].id, "amount": 3000}), 422)
	equal(t, "the won dispute", d.adjust(jsonBody{"payment": d.sales[0].id, "amount": 300}), 200)
	d.endDay(0, 200, "")
	d.private(postAdjustment, ofCase("b", d.openCases("dispute disputed")["dispute disputed"], `"amount":300`), 422, "difference is -300")
	equal(t, "more than all fees", d.adjust(jsonBody{"merchant": "shop", "fee": -21}), 422)
	equal(t, "all fees", d.adjust(jsonBody{"merchant": "shop", "fee": -20}), 200)
}

func TestAMissingPaymentThatIsAdjustedToZeroIsNotPaid(t *testing.T) {
	d := withSales(t, "1")
	d.lines = nil
	d.endDay(0, 200, "")
	d.private(postAdjustment, ofCase("a", d.openCases("long 1")["long 1"], `"amount":-1000,"fee":-10`), 200, "")
	d.want(pay, card("1", 1000, ""), 409, "/problems/reversed")
	d.private("GET /payments?state=failed", "", 200, `"reason":"reversed"`)
}

// forgetHistories leaves what an older release stores: the cases, the adjustments and the day's report.
func (d *troubledDays) forgetHistories() {
	var changes []store.Change
	must(d.t, d.store.Scan(d.t.Context(), "updated_ms > 0", nil, func(id string, a store.Account) error {
		change := store.Change{Account: id, Add: map[string]int64{}}
		for name, n := range a.Counters {
			if strings.HasPrefix(name, history.CounterPrefix) || strings.HasPrefix(name, "withheld|") {
				change.Add[name] = -n
			}
		}
		if strings.HasPrefix(id, "day/statement-") {
			change = d.store.Write(id, a, struct{}{})
		}
		changes = append(changes, change)
		return nil
	}))
	var failures error
	for _, change := range changes {
		failures = errors.Join(failures, d.store.Commit(d.t.Context(), change))
	}
	must(d.t, failures)
}

func TestTheDaysOfAnOlderReleaseAreJudgedByTheirCases(t *testing.T) {
	d := withSales(t, "late", "adjusted", "twice", "disputed")
	d.lines[0].day, d.lines[1].day = 1, 1
	d.list(d.sales[2], "SALE", 1, 1000)
	d.list(d.sales[3], "CHARGEBACK", 0, -300)
	d.list(d.sales[3], "CHARGEBACK", 1, -300)
	d.endDay(0, 200, "")
	cases := d.openCases("dispute disputed", "long adjusted", "long late")
	d.private(postAdjustment, ofCase("a", cases["long adjusted"], `"amount":-1000`), 200, "")
	d.private(postAdjustment, ofCase("b", cases["dispute disputed"], `"amount":-300`), 200, "")
	d.forgetHistories()
	d.endDay(1, 200, "")
	d.openCases("dispute disputed", "duplicate twice", "revised adjusted")
	equal(t, "disputed", d.want("GET /v1/payments/"+gateway.PaymentID("shop", "disputed"), "", 200, "").Disputed, 300)
}

func TestAnOlderReleasesChargebackWithoutACaseHidesNoLaterOne(t *testing.T) {
	d := withSales(t, "1")
	d.list(d.sales[0], "CHARGEBACK", 0, -300)
	d.list(d.sales[0], "CHARGEBACK", 1, -300)
	d.endDay(0, 200, "")
	d.private(d.openCases("dispute 1")["dispute 1"], `{"action":"close","reason":"it is posted by hand"}`, 200, "")
	d.private(postAdjustment, chargeback("a", "1", -300), 200, "")
	d.forgetHistories()
	d.endDay(1, 200, "")
	d.openCases("dispute 1")
}

func TestALateLineQuestionsAnAdjustmentThatNamedNoCase(t *testing.T) {
	d := withSales(t, "1")
	d.lines[0].day = 1
	d.endDay(0, 200, "")
	equal(t, "the adjustment", d.adjust(jsonBody{"payment": d.sales[0].id, "amount": -1000}), 200)
	d.openCases()
	d.endDay(1, 200, "")
	d.openCases("revised 1")
}

func TestASaleThatItsStatementTakesBackIsNeitherPaidOutNorRefunded(t *testing.T) {
	d := withSales(t, "1")
	d.bill = func(name, day string) (channel.File, error) {
		file, err := d.statement(name, day)
		sale, _, _ := strings.Cut(string(file.Data), "\n")
		file.Data = fmt.Appendf(nil, "%s\nFAILED,%sp1,,1000,CNY,%d\nT,2,2000\n", sale, d.sales[0].id, firstMorning.Unix()+60)
		return file, err
	}
	d.endDay(0, 200, "")
	equal(t, "the payouts", d.paidOut(), 0)
	d.want(on("1", "refunds"), `{"refund_no":"r","amount":1}`, 422, "disputed")
	d.private(postAdjustment, ofCase("a", d.openCases("taken-back 1")["taken-back 1"], `"amount":-1000`), 200, "")
	d.endDay(0, 200, "")
	d.openCases()
}

func TestAnAnnouncedChargebackWaitsForItsLineAfterALateSale(t *testing.T) {
	d := withSales(t, "1")
	d.lines[0].day = 1
	d.list(d.sales[0], "CHARGEBACK", 2, -1000)
	d.endDay(0, 200, "")
	d.private(postAdjustment, chargeback("a", "1", -1000), 200, "")
	for day := 1; day <= 2; day++ {
		d.endDay(day, 200, "")
		d.openCases()
	}
}

func TestARevisedLineOfAnUnknownOrderHasItsCorrectionAndIsWithheld(t *testing.T) {
	d := withSales(t, "1")
	line := d.list(&troubledSale{id: "unknown"}, "SALE", 0, 6600)
	compare := func(want ...string) map[string]string {
		d.clockMS.Store(max(d.clockMS.Load(), firstMorning.AddDate(0, 0, 1).UnixMilli()) + 1)
		d.private("POST /day-end", `{"day":"`+today+`","settle":false}`, 200, "")
		return d.bankCases(want...)
	}
	short := compare("short 6600")["short 6600"]
	equal(t, "a mistyped fee", d.adjust(jsonBody{"case": short, "merchant": "shop", "amount": 6600, "fee": 66000}), 422)
	equal(t, "the credit", d.adjust(jsonBody{"case": short, "merchant": "shop", "amount": 6600}), 200)
	line.amount = 660
	revised := compare("revised -5940")["revised -5940"]
	d.endDay(0, 200, "")
	equal(t, "the payouts", d.paidOut(), 990+660)
	equal(t, "a mistyped correction", d.adjust(jsonBody{"case": revised, "amount": 59400}), 422)
	equal(t, "the correction", d.adjust(jsonBody{"case": revised, "amount": -5940}), 200)
	compare()
	d.list(line.sale, "SALE", 1, 660)
	d.endDay(1, 200, "")
	d.lines = d.lines[:1]
	compare("duplicate 660", "revised -660")
}

func TestARepeatedDisputeIsADuplicateAndEachCaseEndsItself(t *testing.T) {
	d := withSales(t, "1")
	d.list(d.sales[0], "CHARGEBACK", 0, -100)
	d.list(d.sales[0], "CHARGEBACK", 0, -100)
	d.endDay(0, 200, "")
	for left := 2; left > 0; left-- {
		last := slices.MaxFunc(d.cases(), func(a, b listedCase) int { return cmp.Compare(a.ordinal(d), b.ordinal(d)) })
		for _, status := range []int{200, 409} {
			equal(t, "the adjustment", d.adjust(jsonBody{"case": last.ID, "amount": -100}), status)
		}
	}
	d.bill = func(name, _ string) (channel.File, error) {
		d.lines = d.lines[len(d.lines)-1:]
		file, err := d.statement(name, today)
		file.Name = strings.ReplaceAll(dayNumbered(1), "-", "") + ".csv"
		return file, err
	}
	d.endDay(1, 200, "")
	d.openCases("duplicate 1")
}

// ordinal is 1 for the second dispute of the first sale.
func (c listedCase) ordinal(d *troubledDays) int {
	if c.ID == gateway.CaseID(&recon.Finding{Channel: "cheap", Day: strings.ReplaceAll(today, "-", ""), Class: recon.Dispute, Key: d.sales[0].id + "p1", Line: -1}) {
		return 1
	}
	return 0
}

func TestAChangedZoneOfTheStatementsKeepsTheConfirmedSales(t *testing.T) {
	d := withSales(t, "1")
	d.endDay(0, 200, "")
	path := filepath.Join(t.TempDir(), "mapping.yaml")
	must(t, os.WriteFile(path, []byte(strings.Replace(modelLayout, "Asia/Shanghai", "Etc/GMT+12", 1)), 0o600))
	var err error
	d.Mappings["cheap"], err = channelfile.LoadMapping(path)
	must(t, err)
	d.private("POST /day-end", `{"day":"`+dayNumbered(-1)+`","settle":false}`, 200, "")
	d.openCases()
}

func TestAnAdjustmentDuringAComparisonHidesNoChangedLine(t *testing.T) {
	d := withSales(t)
	line := d.list(&troubledSale{id: "unknown"}, "SALE", 0, 6600)
	d.endDay(0, 200, "")
	short := d.bankCases("short 6600")["short 6600"]
	line.amount = 660
	payments := &interruptedPayments{Payments: d.dayEnd.Payments}
	payments.interrupt = func() {
		equal(t, "the credit", d.adjust(jsonBody{"case": short, "merchant": "shop", "amount": 6600}), 200)
	}
	d.dayEnd.Payments = payments
	d.endDay(0, 200, "")
	d.bankCases("revised -5940")
}

// interruptedPayments runs a function once, after a comparison has listed the cases and when it investigates the first.
type interruptedPayments struct {
	dayend.Payments
	interrupt func()
}

func (p *interruptedPayments) OwnPayment(ctx context.Context, merchant, id string) (*gateway.Payment, error) {
	if interrupt := p.interrupt; interrupt != nil {
		p.interrupt = nil
		interrupt()
	}
	return p.Payments.OwnPayment(ctx, merchant, id)
}

func TestAnUnknownOrderIsADuplicateInWhicheverStatementIsComparedLater(t *testing.T) {
	d := withSales(t)
	d.list(d.list(&troubledSale{id: "unknown"}, "SALE", 0, 660).sale, "SALE", 1, 660)
	d.clockMS.Store(firstMorning.AddDate(0, 0, 2).UnixMilli())
	d.private("POST /day-end", fmt.Sprintf(`{"day":%q,"settle":false}`, dayNumbered(1)), 200, "")
	for day := range 2 {
		d.private("POST /day-end", fmt.Sprintf(`{"day":%q,"settle":false}`, dayNumbered(day)), 200, "")
		d.bankCases("short 660", "duplicate 660")
	}
}

func TestTheDisputeOfAnUnknownOrderIsItsMerchantsAndKeepsItsCaseWhenItMoves(t *testing.T) {
	d := withSales(t, "1")
	sale := d.list(&troubledSale{id: "unknown"}, "SALE", 0, 600).sale
	d.endDay(0, 200, "")
	equal(t, "the credit", d.adjust(jsonBody{"case": d.bankCases("short 600")["short 600"], "merchant": "shop", "amount": 600}), 200)
	d.list(sale, "CHARGEBACK", 1, -400)
	d.list(&troubledSale{id: "other"}, "CHARGEBACK", 1, -5)
	d.endDay(1, 200, "")
	equal(t, "the payouts", d.paidOut(), 990+600-400)
	cases := d.bankCases("dispute -400", "dispute -5")
	d.private("POST /day-end/cases/"+cases["dispute -5"], `{"action":"close","reason":"not ours"}`, 200, "")
	slices.Reverse(d.lines)
	d.endDay(1, 200, "")
	equal(t, "the case after the reissue", d.bankCases("dispute -400")["dispute -400"], cases["dispute -400"])
	d.private(postAdjustment, `{"adjustment_no":"x","reason":"r","case":"`+cases["dispute -400"]+`","amount":-400}`, 200, `"merchant":"shop"`)
}
