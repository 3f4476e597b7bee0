package balance

import (
	"context"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/firstn"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/core"
	"github.com/lockstep-tx/lockstep/participants/internal/recheck"
	"github.com/lockstep-tx/lockstep/participants/inventory"
	"github.com/lockstep-tx/lockstep/participants/ledger"
	"github.com/lockstep-tx/lockstep/participants/merchant"
	"github.com/lockstep-tx/lockstep/participants/payment"
	"github.com/lockstep-tx/lockstep/participants/points"
)

// report is the answer of GET /state: this region's homes and replicas. Except for by_currency, the single-region service has its fields too.
type report struct {
	Buyer struct {
		Accounts []buyer `json:"accounts"`
		buyerTotals
		ByCurrency map[string]buyerTotals `json:"by_currency,omitempty"`
	} `json:"buyer"`
	Merchant struct {
		Accounts []merchant.Account `json:"accounts"`
		merchantTotals
		ByCurrency map[string]merchantTotals `json:"by_currency,omitempty"`
	} `json:"merchant"`
	Points struct {
		Accounts []points.Account `json:"accounts"`
		Points   int64            `json:"points"`
	} `json:"points"`
	Inventory inventory.State `json:"inventory"`
	Open      int64           `json:"open"`
	Settled   bool            `json:"settled"`
	// Faults are meaningful only when nothing is open and replication has caught up.
	Faults []string `json:"faults"`
	// Unconfirmed are those of Faults that only the second of two readings had. They make Settled false.
	Unconfirmed []string `json:"unconfirmed,omitempty"`
	// Next is the value of after for the next page of accounts. Totals and faults cover all pages.
	Next string `json:"next,omitempty"`

	page                         *reportPage
	charged, refunded, refunding int64                  // according to the orders
	orders                       map[string]orderTotals // by currency
	excess                       excess                 // of the account that was added last
}

type orderTotals struct{ charged, refunded int64 }

type buyerTotals struct {
	Balance  int64 `json:"balance"`
	Frozen   int64 `json:"frozen"`
	Spent    int64 `json:"spent"`
	Refunded int64 `json:"refunded"`
}

func (t buyerTotals) plus(a core.Account) buyerTotals {
	return buyerTotals{t.Balance + a.Available(), t.Frozen + a.Held, t.Spent + a.Spent, t.Refunded + a.Received}
}

type merchantTotals struct {
	Pending  int64 `json:"pending"`
	Posted   int64 `json:"posted"`
	Refunded int64 `json:"refunded"`
}

func (t merchantTotals) plus(a core.Account) merchantTotals {
	return merchantTotals{t.Pending + a.Incoming, t.Posted + a.Received, t.Refunded + a.Spent}
}

// addByCurrency adds an open account to the totals of its currency.
func addByCurrency[T interface{ plus(core.Account) T }](totals map[string]T, a core.Account) map[string]T {
	if totals == nil {
		totals = map[string]T{}
	}
	totals[a.Opening().Currency] = totals[a.Opening().Currency].plus(a)
	return totals
}

type buyer struct {
	ledger.Buyer
	Status string `json:"status"`
}

// confirmedState is state with a second reading, which marks the faults that payments in flight may have caused.
func (s *Service) confirmedState(ctx context.Context, query url.Values) (*report, error) {
	read := func(ctx context.Context) (*report, error) { return s.state(ctx, query) }
	r, unconfirmed, err := recheck.Read(ctx, s.pause, read, func(r *report) []string { return r.Faults })
	if err != nil {
		return nil, err
	}
	r.Unconfirmed, r.Settled = unconfirmed, r.Settled && len(unconfirmed) == 0
	return r, nil
}

func (s *Service) state(ctx context.Context, query url.Values) (*report, error) {
	page, err := newReportPage(query)
	if err != nil {
		return nil, err
	}
	r := &report{Faults: []string{}, page: page}
	r.clearLists()
	faulty := firstn.New[[]string](maxFaultyAccounts)
	var excesses []overpaid
	err = s.scan(ctx, "kind <> ?", []any{core.KindKey}, func(id string, a core.Account) {
		r.add(id, a)
		r.addLost(id, a)
		if r.excess.amount > 0 {
			excesses = append(excesses, overpaid{id, r.Faults, r.excess})
		} else if len(r.Faults) > 0 {
			faulty.Add(id, r.Faults)
		}
		r.Faults, r.excess = []string{}, excess{}
	})
	if err != nil {
		return nil, err
	}
	for _, o := range excesses {
		faults, advice, err := s.standingFaults(ctx, o)
		if err != nil {
			return nil, err
		}
		if last := slices.Index(faults, o.excess.faults[len(o.excess.faults)-1]); last >= 0 {
			faults[last] += advice
		}
		if len(faults) > 0 {
			faulty.Add(o.id, faults)
		}
	}
	r.Next = page.fill()
	for _, faults := range faulty.All() {
		r.Faults = append(r.Faults, faults...)
	}
	if n := faulty.Omitted(); n > 0 {
		r.fault("%d more accounts have faults", n)
	}
	r.Settled = r.Open == 0
	if r.Settled && (r.Buyer.Spent != r.charged || r.Merchant.Posted != r.charged) {
		r.fault("orders were charged %s, buyers spent %s, and merchants received %s", sumsText(r.orders, func(t orderTotals) int64 { return t.charged }),
			sumsText(r.Buyer.ByCurrency, func(t buyerTotals) int64 { return t.Spent }), sumsText(r.Merchant.ByCurrency, func(t merchantTotals) int64 { return t.Posted }))
	}
	if r.charged > r.Buyer.Spent+r.Buyer.Frozen {
		undebited, err := s.undebited(ctx)
		if err != nil {
			return nil, fmt.Errorf("look for payments without a debit: %w", err)
		}
		r.Faults = append(r.Faults, undebited...)
	}
	if r.Settled && (r.Buyer.Refunded != r.refunded || r.Merchant.Refunded != r.refunded) {
		r.fault("orders were refunded %s, buyers received %s, and merchants returned %s", sumsText(r.orders, func(t orderTotals) int64 { return t.refunded }),
			sumsText(r.Buyer.ByCurrency, func(t buyerTotals) int64 { return t.Refunded }), sumsText(r.Merchant.ByCurrency, func(t merchantTotals) int64 { return t.Refunded }))
	}
	if r.Buyer.Refunded > r.refunded+r.refunding {
		unlogged, err := s.unlogged(ctx)
		if err != nil {
			return nil, fmt.Errorf("look for refunds that no order has logged: %w", err)
		}
		r.Faults = append(r.Faults, unlogged...)
	}
	return r, nil
}

func (r *report) clearLists() {
	r.Buyer.Accounts, r.Merchant.Accounts, r.Points.Accounts, r.Inventory.Articles = []buyer{}, []merchant.Account{}, []points.Account{}, []inventory.Article{}
}

func (r *report) fault(format string, args ...any) {
	r.Faults = append(r.Faults, fmt.Sprintf(format, args...))
}

func (r *report) add(id string, a core.Account) {
	kind, ref, owner := core.SplitID(id)
	r.Open += a.Holds + int64(len(a.Pending))
	if a.Available() < -a.ChargedBack || a.Reserved < 0 {
		r.fault("%s %s is overdrawn: %s available, %d reserved", kind, owner, amountOf(a.Available(), a), a.Reserved)
	}
	if len(a.Events.Where(func(e core.Event) bool { return e.Open != nil && *e.Open != *a.Opening() })) > 0 {
		r.fault("%s %s was opened differently in two regions; the opening balance of %s applies", kind, owner, amountOf(a.Opening().Balance, a))
	}
	switch opened := a.Opening(); {
	case kind == core.KindOrder:
		r.addOrder(core.PaymentPrefix+ref, a)
	case kind == core.KindDeposit, kind == core.KindWithdrawal:
		if made := a.Events.Where(func(e core.Event) bool { return e.Receipt == nil }); len(made) > 1 {
			r.addRepeatedTransfer(kind, owner, made)
		}
	case opened == nil:
	case kind == core.KindBuyer:
		status, _ := a.Status()
		if status == core.StatusClosed && a.Available() != 0 {
			r.fault("buyer %s is closed with a balance of %s; set its status to open", owner, amountOf(a.Available(), a))
		}
		b := &r.Buyer
		listed := buyer{ledger.Buyer{ID: owner, Currency: opened.Currency, Deposited: a.Funds(), Balance: a.Available(), Frozen: a.Held, Spent: a.Spent}, status}
		b.buyerTotals, b.ByCurrency = b.plus(a), addByCurrency(b.ByCurrency, a)
		earned := points.Account{ID: owner, Points: a.Points}
		r.page.offer(kind, owner, func() {
			b.Accounts = append(b.Accounts, listed)
			r.Points.Accounts = append(r.Points.Accounts, earned)
		})
		r.Points.Points += a.Points
	case kind == core.KindMerchant:
		m := &r.Merchant
		listed := merchant.Account{ID: owner, Currency: opened.Currency, Pending: a.Incoming, Posted: a.Received, Refunded: a.Spent, Returns: a.Held}
		r.page.offer(kind, owner, func() { m.Accounts = append(m.Accounts, listed) })
		m.merchantTotals, m.ByCurrency = m.plus(a), addByCurrency(m.ByCurrency, a)
	case kind == core.KindArticle:
		listed := inventory.Article{SKU: owner, Free: a.Available(), Held: a.Held + a.Reserved, Sold: a.Spent}
		r.page.offer(kind, owner, func() { r.Inventory.Articles = append(r.Inventory.Articles, listed) })
		r.Inventory.OpenHolds += a.Holds
	}
}

// addRepeatedTransfer reports a deposit or withdrawal number that has several commits. The largest deposit counts as the intended one.
func (r *report) addRepeatedTransfer(kind, owner string, made core.Events) {
	const format = "one %s number of %s was %s twice, by %s and %s"
	deposits := made.Where(func(e core.Event) bool { return e.Deposit != nil })
	if len(deposits) < 2 {
		r.fault(format, kind, owner, "debited", made[0].Gid, made[1].Gid)
		return
	}
	var sum, largest int64
	for _, e := range deposits {
		sum, largest = sum+e.Deposit.Amount, max(largest, e.Deposit.Amount)
	}
	r.excessFault(deposits[0].Deposit.Account, sum-largest, "", format, kind, owner, "credited", made[0].Gid, made[1].Gid)
}

func (r *report) addLost(id string, a core.Account) {
	_, ref, _ := core.SplitID(id)
	for _, o := range a.LostPayments() {
		r.fault("%s was acknowledged as paid, but buyer %s was not charged %s in this region. Wait if its transaction is still open or replication is behind. "+
			"Otherwise %s was aborted or lost in a failover; repeat the payment or reverse the order",
			core.PaymentPrefix+ref, o.Pay.Buyer, amountText(o.Pay.Amount, o.Pay.Currency), o.LostGid)
	}
	for _, o := range a.LostRefunds() {
		r.fault("refund %s of %s was acknowledged as paid, but this region has no commit of its transaction %s, so buyer %s may not have received %s. Wait if that "+
			"transaction is still open or replication is behind. Otherwise it was aborted or lost in a failover; repeat the refund",
			o.Refund.RefundNo, core.PaymentPrefix+ref, o.LostGid, o.Refund.Buyer, amountText(o.Refund.Amount, o.Refund.Currency))
	}
}

func (r *report) addOrder(paymentID string, order core.Account) {
	_, refunding := pendingAmounts(order)
	r.refunding += refunding
	paid, largest, repeated := map[string]int64{}, map[string]int64{}, int64(0)
	for _, e := range order.Events.Where(func(e core.Event) bool { return e.Refund != nil }) {
		if earlier, twice := paid[e.Refund.RefundNo]; twice {
			repeated += min(largest[e.Refund.RefundNo], e.Refund.Amount) // The largest counts as the intended one.
			r.excessFault(core.AccountID(core.KindBuyer, "", e.Refund.Buyer), repeated, e.Refund.Currency,
				"refund number %s of %s was paid twice, with %d and %s", e.Refund.RefundNo, paymentID, earlier, amountText(e.Refund.Amount, e.Refund.Currency))
		}
		paid[e.Refund.RefundNo], largest[e.Refund.RefundNo] = e.Refund.Amount, max(largest[e.Refund.RefundNo], e.Refund.Amount)
	}
	for _, e := range order.RefundsWithoutPayment() {
		r.fault("%s has refund %s of %s to buyer %s, but not its payment %s, so the refund is not booked; repeat that payment's original request",
			paymentID, e.Refund.RefundNo, amountText(e.Refund.Amount, e.Refund.Currency), e.Refund.Buyer, e.Refund.Charge)
	}
	for _, charge := range order.Events.Where(core.IsPay) {
		left, currency := order.Refundable(charge), charge.Pay.Currency
		if r.orders == nil {
			r.orders = map[string]orderTotals{}
		}
		r.orders[currency] = orderTotals{r.orders[currency].charged + charge.Pay.Amount, r.orders[currency].refunded + charge.Pay.Amount - left}
		r.charged, r.refunded = r.charged+charge.Pay.Amount, r.refunded+charge.Pay.Amount-left
		if left < 0 {
			r.excessFault(core.AccountID(core.KindBuyer, "", charge.Pay.Buyer), -left, currency,
				"the refunds of %s exceed the payment by %s", paymentID, amountText(-left, currency))
		} else if left > 0 && charge.Gid != order.Charge().Gid {
			r.fault("%s has a second charge, %s, of which %s is not refunded yet", paymentID, charge.Gid, amountText(left, currency))
		} else if charge.Gid != order.Charge().Gid && keepsStockOrPoints(order, charge) {
			items, earned := charge.SoldAndEarned()
			r.fault("%s has a second charge, %s, that was refunded without its stock and points: %s stay sold, and %s keeps %d points",
				paymentID, charge.Gid, core.Encode(items), charge.Pay.Buyer, earned)
		}
	}
}

// keepsStockOrPoints reports whether a duplicate charge has sold or earned something that no refund has returned.
func keepsStockOrPoints(order core.Account, charge core.Event) bool {
	items, earned := charge.SoldAndEarned()
	isReturned := order.RefundsOf(charge).Any(func(e core.Event) bool { return len(e.Refund.Items) > 0 || e.Refund.Points > 0 })
	return (len(items) > 0 || earned > 0) && !isReturned
}

// balances is the answer of GET /balances, for `lockstep-participants check`. Only openings, deposits and withdrawals change its sum.
func (s *Service) balances(ctx context.Context, query url.Values) (map[string]any, error) {
	page, err := newReportPage(query)
	if err != nil {
		return nil, err
	}
	all, currencies := map[string]int64{}, map[string]string{}
	err = s.scan(ctx, "kind IN (?, ?, ?)", []any{core.KindBuyer, core.KindMerchant, core.KindArticle}, func(id string, a core.Account) {
		kind, _, owner := core.SplitID(id)
		own, currency := balancesOf(id, a), currencyOf(id, a)
		page.offer(kind, owner, func() {
			maps.Copy(all, own)
			maps.Copy(currencies, currency)
		})
	})
	answer := map[string]any{"balances": all, "currencies": currencies}
	if next := page.fill(); next != "" {
		answer["next"] = next
	}
	return answer, err
}

func balancesOf(id string, a core.Account) map[string]int64 {
	kind, _, owner := core.SplitID(id)
	name := kind + " " + owner
	return map[string]int64{name: a.Available(), "held by " + name: a.Held + a.Reserved, "paid by " + name: a.Spent - a.Received}
}

// currencyOf is empty for an article.
func currencyOf(id string, a core.Account) map[string]string {
	kind, _, owner := core.SplitID(id)
	if opened := a.Opening(); opened != nil && opened.Currency != "" {
		return map[string]string{kind + " " + owner: opened.Currency}
	}
	return map[string]string{}
}

// days sums a merchant's payments and refunds by UTC day, newest first.
func (s *Service) days(ctx context.Context, merchantID string) (any, error) {
	const maxDays = 366
	if err := s.checkName(ctx, merchantID); err != nil {
		return nil, err
	}
	byDay, answer := map[int]merchant.Day{}, map[string]any{"method": "balance"}
	err := s.scan(ctx, "kind = ? AND owner = ?", []any{core.KindOrder, merchantID}, func(_ string, order core.Account) {
		for _, o := range order.Outcomes() {
			if o.State != payment.Paid || !o.Complete || !o.MovesMoney() {
				continue
			}
			year, month, dayOfMonth := time.UnixMilli(o.DecidedMS).UTC().Date()
			date := year*10000 + int(month)*100 + dayOfMonth
			day := byDay[date]
			if day.Day = date; o.Pay != nil {
				day.Payments, day.Amount = day.Payments+1, day.Amount+o.Pay.Amount
				answer["currency"] = o.Pay.Currency
			} else {
				day.Refunds, day.Refunded = day.Refunds+1, day.Refunded+o.Refund.Amount
			}
			byDay[date] = day
		}
	})
	days := slices.SortedFunc(maps.Values(byDay), func(a, b merchant.Day) int { return b.Day - a.Day })
	answer["days"] = append([]merchant.Day{}, days[:min(len(days), maxDays)]...)
	return answer, err
}
