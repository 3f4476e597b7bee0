package payments

import "time"

// The files modelledger*_test.go are the seeded test's ledger. They use no code of the service and see none of its answers.
// Each request's method returns the expected verdict. This file has the buyers, the merchants and the books.

type verdict string

const (
	accepted verdict = "accepted"
	pending  verdict = "pending"
	refused  verdict = "refused"
)

func acceptedIf(condition bool) verdict {
	if condition {
		return accepted
	}
	return refused
}

// par is 100% in basis points, and the exchange rate 1.
const par = 10_000

// scaled multiplies by a fraction of par, and rounds half away from zero.
func scaled(amount, factor int64) int64 {
	if amount < 0 {
		return -scaled(-amount, factor)
	}
	return (amount*factor + par/2) / par
}

type ledgerBuyer struct {
	name, currency   string
	isOpen, isFrozen bool
	opening, balance int64
}

func (b *ledgerBuyer) takes(currency string) bool { return b.isOpen && b.currency == currency }

func (b *ledgerBuyer) canSpend(amount int64) bool { return !b.isFrozen && b.balance >= amount }

type ledgerTerms struct {
	cardPoints, otherPoints, fixed int64
	isDisabled                     bool
}

func (t ledgerTerms) feeOf(method string, gross int64) int64 {
	if method == "card" {
		return scaled(gross, t.cardPoints)
	}
	return min(gross, scaled(gross, t.otherPoints)+t.fixed)
}

type ledgerMerchant struct {
	name, currency string
	ledgerTerms
	isHeld    bool
	lastCycle string
	fees      int64
	// These are by day. uncompared marks unsettled channel payments and refunds whose statement is not compared.
	unsettled, payouts map[string]int64
	uncompared         map[string]bool
}

type ledgerSettings struct {
	// rates has each currency's price in the other.
	rates                            map[string]int64
	challengeAbove                   int64
	isManual, requiresReconciliation bool
}

// ledgerPosting changes one column of the daily report.
type ledgerPosting struct {
	day, column, currency string
	amount                int64
}

// usedNumber is the first decided request with a number.
type usedNumber struct {
	request any
	verdict verdict
}

func (u usedNumber) repeat(request any) verdict {
	return acceptedIf(request == u.request && u.verdict == accepted)
}

type ledger struct {
	ledgerSettings
	now       time.Time
	buyers    []*ledgerBuyer
	merchants []*ledgerMerchant
	stock     struct{ Free, Held, Sold int64 }
	postings  []ledgerPosting
	lines     []*statementLine
	numbers   map[[3]string]usedNumber // by kind, owner and number
}

func (l *ledger) today() string     { return l.now.Format(time.DateOnly) }
func (l *ledger) yesterday() string { return l.now.AddDate(0, 0, -1).Format(time.DateOnly) }

func (l *ledger) rate(from, to string) int64 {
	if from == to {
		return par
	}
	return l.rates[from]
}

func (l *ledger) post(column, currency string, amount int64) {
	l.postings = append(l.postings, ledgerPosting{l.today(), column, currency, amount})
}

func (l *ledger) creditBuyer(b *ledgerBuyer, amount int64) {
	b.balance += amount
	l.post("buyers", b.currency, amount)
}

// creditMerchant takes the day with which the amount is settled.
func (l *ledger) creditMerchant(m *ledgerMerchant, day string, gross, fee int64) {
	m.unsettled[day] += gross - fee
	m.fees += fee
	l.post("merchants", m.currency, gross-fee)
	l.post("fees", m.currency, fee)
}

func (l *ledger) open(b *ledgerBuyer, balance int64) verdict {
	if !b.isOpen {
		b.isOpen = true
		b.opening = balance
		l.creditBuyer(b, balance)
		l.post("bank", b.currency, balance)
	}
	return acceptedIf(balance == b.opening)
}

// funding is a deposit, a withdrawal, or a transfer to another buyer.
type funding struct {
	buyer, to    *ledgerBuyer
	number       string
	amount       int64
	isCorrection bool
}

func (l *ledger) deposit(r funding) verdict {
	key := [3]string{"deposit", r.buyer.name, r.number}
	if first, isUsed := l.numbers[key]; isUsed || !r.buyer.isOpen {
		return first.repeat(r)
	}
	l.numbers[key] = usedNumber{r, accepted}
	l.creditBuyer(r.buyer, r.amount)
	l.post("bank", r.buyer.currency, r.amount)
	return accepted
}

// decideOnce is for the requests whose refusal is final for their number.
func (l *ledger) decideOnce(key [3]string, request any, isPossible bool, apply func()) verdict {
	if first, isUsed := l.numbers[key]; isUsed {
		return first.repeat(request)
	}
	l.numbers[key] = usedNumber{request, acceptedIf(isPossible)}
	if isPossible {
		apply()
	}
	return acceptedIf(isPossible)
}

func (l *ledger) withdraw(r funding) verdict {
	isPossible := r.buyer.canSpend(r.amount) || r.isCorrection && r.buyer.balance >= r.amount
	return l.decideOnce([3]string{"withdrawal", r.buyer.name, r.number}, r, isPossible, func() {
		l.creditBuyer(r.buyer, -r.amount)
		l.post("bank", r.buyer.currency, -r.amount)
	})
}

func (l *ledger) transfer(r funding) verdict {
	if r.buyer == r.to {
		return refused
	}
	isPossible := r.buyer.canSpend(r.amount) && r.to.takes(r.buyer.currency) && r.amount <= l.challengeAbove
	return l.decideOnce([3]string{"transfer", r.buyer.name, r.number}, r, isPossible, func() {
		l.creditBuyer(r.buyer, -r.amount)
		l.creditBuyer(r.to, r.amount)
	})
}

func (l *ledger) restock(number string, n int64) verdict {
	return l.decideOnce([3]string{"stock", "", number}, n, true, func() { l.stock.Free += n })
}

func (l *ledger) settle(m *ledgerMerchant, cycle string, hasWaiver bool) verdict {
	if _, isSettled := m.payouts[cycle]; isSettled || cycle < m.lastCycle {
		return acceptedIf(isSettled)
	}
	for day := range m.uncompared {
		if day <= cycle && l.requiresReconciliation && !hasWaiver {
			return refused
		}
	}
	var owed, payout int64
	for day, amount := range m.unsettled {
		if day <= cycle {
			owed += amount
			delete(m.uncompared, day)
		}
	}
	for _, line := range l.lines {
		if p := line.payment; line == p.lines[0] && p.order.merchant == m && p.topUp == nil && l.requiresReconciliation && !hasWaiver {
			owed -= p.withheld()
		}
	}
	if !m.isHeld {
		payout = max(0, owed)
	}
	m.lastCycle = cycle
	m.payouts[cycle] = payout
	l.creditMerchant(m, cycle, -payout, 0)
	l.post("payouts", m.currency, -payout)
	return accepted
}

// endYesterday relies on all earlier days being compared.
func (l *ledger) endYesterday(settles bool) {
	for _, line := range l.lines {
		line.hasCase = line.day < l.today() && line.listed != line.recorded
	}
	for _, m := range l.merchants {
		delete(m.uncompared, l.yesterday())
		if settles {
			l.settle(m, l.yesterday(), false)
		}
	}
}
