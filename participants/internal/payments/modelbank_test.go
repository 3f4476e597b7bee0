package payments

import (
	"fmt"
	"net/http"
	"strconv"
	"strings"
)

// This file has the seeded test's bank. It knows its balance, and the books must end there.

type troubledBank struct {
	*troubledDays
	publish func(day int, lines ...string)
	// lines are by day. A line that is not published yet has moved the balance all the same.
	lines             map[int][]string
	balance, remitted int64
}

func (b *troubledBank) move(inDays int, reference string, amount int64) {
	b.lines[b.today+inDays] = append(b.lines[b.today+inDays], fmt.Sprint(reference, ",", amount))
	b.balance += amount
}

// publishYesterday may garble a line, which the reissue repairs.
func (b *troubledBank) publishYesterday(isReissue bool) {
	if lines := b.lines[b.today-1]; !isReissue && b.random.IntN(3) == 0 {
		b.publish(b.today-1, append([]string{"garbled,1.2.3"}, lines[:len(lines)/2]...)...)
	} else {
		b.publish(b.today-1, lines...)
	}
}

// requireExplained compares yesterday's report with the lines up to then.
func (b *troubledBank) requireExplained() {
	var balance int64
	for day := range b.today {
		for _, line := range b.lines[day] {
			_, text, _ := strings.Cut(line, ",")
			amount, err := strconv.ParseInt(text, 10, 64)
			must(b.t, err)
			balance += amount
		}
	}
	report := b.reportOf(b.today - 1).Bank[0]
	explained := report.Books
	for _, item := range report.Items {
		if item.Day != "" { // The others are sums.
			explained += item.Amount
		}
	}
	equal(b.t, "the bank's balance, and the books with each item", []int64{report.Balance, explained}, []int64{balance, balance})
}

// sendPayout follows the settlement of yesterday.
func (b *troubledBank) sendPayout(mayReturn bool) {
	settlements, err := b.books.ListSettlements(b.t.Context(), "shop", "", 1)
	must(b.t, err)
	st := settlements.Settlements[0]
	for _, p := range st.Payouts {
		if p.Amount == 0 {
			continue
		}
		b.move(b.random.IntN(2), st.ID, -p.Amount)
		if mayReturn && b.random.IntN(2) == 0 {
			b.move(1, st.ID, p.Amount)
			b.adjust(jsonBody{"type": "returned_payout", "merchant": "shop", "amount": p.Amount / 10})
		}
	}
}

// receive remits a part of the sales and charges a fee. The operator may record the remittance early, with a typing error or twice.
func (b *troubledBank) receive() {
	amount := 5000 + b.random.Int64N(5000)
	b.remitted += amount
	b.move(b.random.IntN(2), fmt.Sprint("ACQ ", b.today), amount)
	b.move(0, "", -7)
	for _, typed := range [][]int64{{}, {amount}, {10 * amount}, {amount, amount}}[b.random.IntN(4)] {
		b.adjust(jsonBody{"type": "remittance", "channel": "cheap", "currency": "CNY", "amount": typed})
	}
}

// correctionOf tells a case's type by its reference.
func correctionOf(c listedCase) jsonBody {
	switch {
	case c.Key == "":
		return jsonBody{"case": c.ID, "amount": c.Correction, "type": "bank"}
	case strings.HasPrefix(c.Key, "shop:"):
		return jsonBody{"case": c.ID, "amount": c.Correction, "type": "returned_payout", "merchant": "shop"}
	}
	return jsonBody{"case": c.ID, "amount": c.Correction, "type": "remittance", "channel": "cheap"}
}

func (b *troubledBank) workOnCases(isCareful bool) {
	for _, c := range b.cases() {
		if c.Channel != "house-bank" || !isCareful && b.random.IntN(2) == 0 {
			continue
		}
		mistyped := correctionOf(c)
		mistyped["amount"] = 10 * c.Correction
		equal(b.t, "the status of a mistyped amount", b.adjust(mistyped), http.StatusUnprocessableEntity)
		equal(b.t, "the status of the correction of "+c.Text, b.adjust(correctionOf(c)), http.StatusOK)
		equal(b.t, "the status of its repeat", b.adjust(correctionOf(c)), http.StatusConflict)
	}
}

// requireBalance waits until every posting without a line has its case.
func (b *troubledBank) requireBalance(collected int64) {
	for range 3 {
		b.publishYesterday(true)
		b.private("POST /day-end", fmt.Sprintf(`{"day":%q,"settle":false}`, dayNumbered(b.today-1)), 200, "")
		b.workOnCases(true)
		b.nextDay()
	}
	equal(b.t, "the open cases", len(b.cases()), 0)
	report := b.reportOf(b.today)
	closing := report.Currencies[0].Closing
	equal(b.t, "the bank's balance", closing.Bank+closing.Payouts, b.balance)
	equal(b.t, "what the channel owes", report.Receivables[0].Amount, collected-b.remitted)
}
