package payments

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/channel"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/gateway"
)

// This file has the seeded test's unreliable channel and careless operator. Neither predicts an answer. The channel knows what it
// has really collected, and the books must end there, or have a case.

// trouble is what happens to one sale.
type trouble string

var troubles = []trouble{"none", "late", "repeated", "reissued", "unreadable", "disputed", "announced", "mistyped", "won", "uncollected"}

// billLine is a line of the channel. versions has its amounts in the statement's earlier versions.
type billLine struct {
	sale       *troubledSale
	kind, key  string
	day        int
	amount     int64
	versions   []int64
	unreadable bool
}

type troubledSale struct {
	trouble
	orderNo, id string
	amount      int64
}

type troubledDays struct {
	*joinedFixture
	random *rand.Rand
	today  int
	sales  []*troubledSale
	lines  []*billLine
	number int
	bank   *troubledBank
}

var firstMorning = time.Date(2026, 11, 20, 2, 0, 0, 0, time.UTC)

func dayNumbered(n int) string { return firstMorning.AddDate(0, 0, n).Format(time.DateOnly) }

func playTroubledDays(t *testing.T, seed uint64) {
	d := &troubledDays{random: rand.New(rand.NewPCG(seed, 1))}
	d.joinedFixture = newJoined(t, func(f *joinedFixture) { f.clockMS.Store(firstMorning.UnixMilli()) })
	d.useModelLayout()
	d.bill = d.statement
	d.configure(`,"require_reconciliation":true`)
	d.bank = &troubledBank{troubledDays: d, publish: d.withBank(), lines: map[int][]string{}}
	for ; d.today < modelDays+2; d.nextDay() {
		if d.today > 0 {
			d.endYesterday()
		}
		if d.today < modelDays {
			d.sell()
			d.bank.receive()
		}
	}
	d.requireTruthOrCase()
	d.correctEverything()
}

func (d *troubledDays) nextDay() {
	d.today++
	d.clockMS.Store(firstMorning.AddDate(0, 0, d.today).UnixMilli())
}

func (d *troubledDays) statement(name, day string) (channel.File, error) {
	var text []byte
	var count, sum int64
	for _, line := range d.lines {
		if name != "cheap" || dayNumbered(line.day) != day {
			continue
		}
		amount, at := append(line.versions, line.amount)[0], fmt.Sprint(firstMorning.AddDate(0, 0, line.day).Unix())
		if line.unreadable {
			at = "05.01.2027"
		}
		text = fmt.Appendf(text, "%s,%s,%d,CNY,%s\n", line.kind, line.key, amount, at)
		count, sum = count+1, sum+amount
	}
	if count == 0 {
		return channel.File{}, channel.ErrEmptyDay
	}
	return channel.File{Name: strings.ReplaceAll(day, "-", "") + ".csv", Data: fmt.Appendf(text, "T,%d,%d\n", count, sum)}, nil
}

func (d *troubledDays) list(s *troubledSale, kind string, inDays int, amount int64) *billLine {
	line := &billLine{sale: s, kind: kind, key: s.id + "p1,", day: d.today + inDays, amount: amount}
	d.lines = append(d.lines, line)
	return line
}

func (d *troubledDays) sell() {
	for _, i := range d.random.Perm(len(troubles)) {
		s := &troubledSale{trouble: troubles[i], orderNo: fmt.Sprint(troubles[i], d.today), amount: 1000 + 100*d.random.Int64N(50)}
		s.id = d.want(pay, card(s.orderNo, int(s.amount), ""), 200, "paid").ID
		d.sales = append(d.sales, s)
		if s.trouble == "uncollected" {
			continue
		}
		line, part := d.list(s, "SALE", 0, s.amount), 100+d.random.Int64N(s.amount-200)
		switch s.trouble {
		case "late":
			line.day++
		case "repeated":
			d.list(s, "SALE", 1, s.amount)
		case "reissued":
			line.versions, line.amount = []int64{s.amount - 1}, part
		case "unreadable":
			line.unreadable = d.today == 0 || d.random.IntN(2) == 0
		case "disputed":
			d.list(s, "CHARGEBACK", 1, -part)
		case "announced":
			d.list(s, "CHARGEBACK", d.random.IntN(2), -part)
			d.adjust(jsonBody{"type": "chargeback", "payment": s.id, "amount": -part})
		case "mistyped":
			d.list(s, "CHARGEBACK", 1, -part)
			d.adjust(jsonBody{"type": "chargeback", "payment": s.id, "amount": -part / 10})
		case "won":
			d.list(s, "CHARGEBACK", 0, -part)
			d.list(s, "CHARGEBACK", 1, part)
			d.adjust(jsonBody{"type": "chargeback", "payment": s.id, "amount": -part})
			d.adjust(jsonBody{"payment": s.id, "amount": 10 * s.amount})
		}
	}
}

// adjust may be refused.
func (d *troubledDays) adjust(body jsonBody) int {
	d.number++
	body["adjustment_no"], body["reason"] = fmt.Sprint(d.number), "ticket"
	text, err := json.Marshal(body)
	must(d.t, err)
	return d.sendPrivate(postAdjustment, string(text)).Code
}

// endYesterday lets the operator work on the first version of the statement, and again on the second.
func (d *troubledDays) endYesterday() {
	body := fmt.Sprintf(`{"day":%q}`, dayNumbered(d.today-1))
	d.bank.publishYesterday(false)
	d.sendPrivate("POST /day-end", body)
	if d.today == 1 && d.paidOut() > 0 {
		d.t.Errorf("unreadable: a statement with such a line has released %d", d.paidOut())
	}
	d.workOnCases()
	for _, line := range d.lines {
		if line.day == d.today-1 {
			line.versions, line.unreadable = nil, false
		}
	}
	d.bank.publishYesterday(true)
	d.private("POST /day-end", body, 200, `"settled":true`)
	d.bank.requireExplained()
	d.bank.sendPayout(d.today < modelDays)
	d.bank.workOnCases(false)
	d.tryRefunds()
	if d.random.IntN(2) == 0 {
		d.workOnCases()
	}
}

type listedCase struct {
	ID, Channel, Class, Key, Text string
	Correction                    int64
	Theirs                        *struct {
		Amount   int64
		Outgoing bool
	}
}

func (d *troubledDays) cases() []listedCase {
	var listed struct{ Cases []listedCase }
	must(d.t, json.Unmarshal([]byte(d.private("GET /day-end/cases", "", 200, "")), &listed))
	return listed.Cases
}

// workOnCases posts what each case seems to say, after a typing error, and then again under another number.
func (d *troubledDays) workOnCases() {
	for _, c := range d.cases() {
		for _, s := range d.sales {
			if !strings.HasPrefix(c.Key, s.id) || d.random.IntN(4) == 0 && s.trouble != "reissued" {
				continue
			}
			amount := -s.amount
			if c.Theirs != nil {
				amount = map[bool]int64{false: c.Theirs.Amount, true: -c.Theirs.Amount}[c.Theirs.Outgoing]
			}
			switch {
			case c.Class == "amount" && amount == s.amount-1:
				d.private("POST /day-end/cases/"+c.ID, `{"action":"close","reason":"one cent"}`, 200, "")
			case c.Class == "long" && d.random.IntN(2) == 0:
				d.sendPrivate("POST /day-end/cases/"+c.ID, `{"action":"reverse","reason":"not listed"}`)
			default:
				for _, typed := range []int64{-amount, amount, amount} {
					d.adjust(jsonBody{"case": c.ID, "amount": typed})
				}
			}
		}
	}
}

// tryRefunds asks for all of each sale of which a compared statement has taken something back.
func (d *troubledDays) tryRefunds() {
	for _, line := range d.lines {
		if line.sale.trouble != "disputed" || line.amount > 0 || line.day != d.today-1 {
			continue
		}
		if w := d.send(on(line.sale.orderNo, "refunds"), fmt.Sprintf(`{"refund_no":"r","amount":%d}`, line.sale.amount)); w.Code == http.StatusOK {
			d.t.Errorf("disputed: the payer of %s has got the chargeback and a refund", line.sale.orderNo)
		}
	}
}

func (d *troubledDays) paidOut() int64 {
	totals, err := d.books.Totals(d.t.Context(), "shop")
	must(d.t, err)
	return totals.Balances["payouts"]["CNY"]
}

// excess returns what the books have of a sale beyond what the channel has.
func (d *troubledDays) excess(s *troubledSale) int64 {
	var view gateway.PaymentView
	must(d.t, json.Unmarshal([]byte(d.private("GET /payments/"+s.id, "", 200, "")), &view))
	excess := s.amount + view.Corrected + view.Adjusted - view.Refunded
	for _, line := range d.lines {
		if line.sale == s {
			excess -= line.amount
		}
	}
	return excess
}

func (d *troubledDays) requireTruthOrCase() {
	hasCase := map[string]bool{}
	for _, c := range d.cases() {
		hasCase[strings.TrimSuffix(c.Key, "p1")] = true
	}
	for _, s := range d.sales {
		if excess := d.excess(s); excess != 0 && !hasCase[s.id] {
			d.t.Errorf("%s: the books differ from the channel by %d for %s, and no case is open", s.trouble, excess, s.orderNo)
		}
	}
}

// correctEverything posts each case's correction. The merchant must then have got what was collected, less the fees.
func (d *troubledDays) correctEverything() {
	d.bank.workOnCases(true)
	for _, c := range d.cases() {
		equal(d.t, "the status of the correction of "+c.Class, d.adjust(jsonBody{"case": c.ID, "amount": c.Correction}), http.StatusOK)
	}
	equal(d.t, "the open cases", len(d.cases()), 0)
	for _, s := range d.sales {
		equal(d.t, "the excess of "+s.orderNo, d.excess(s), 0)
	}
	var collected int64
	for _, line := range d.lines {
		collected += line.amount
	}
	d.bank.requireBalance(collected)
	answer := d.private("POST /settlements", fmt.Sprintf(`{"cycle":%q,"early":true}`, dayNumbered(d.today)), 200, "")
	equal(d.t, "something is still withheld", strings.Contains(answer, "withheld"), false)
	totals, err := d.books.Totals(d.t.Context(), "shop")
	must(d.t, err)
	debt := min(0, totals.Balances["merchant"]["CNY"])
	equal(d.t, "the payouts and fees, less any debt", d.paidOut()+totals.Balances["fees"]["CNY"]+debt, collected)
}
