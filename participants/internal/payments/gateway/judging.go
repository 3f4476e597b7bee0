package gateway

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/history"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
	"github.com/lockstep-tx/lockstep/region/reconcile/channelfile"
)

// This file stores a payment's history, and gives it to history.Judge.
//
// The history changes only together with a new version of the payment. A refund or adjustment that was checked against one verdict
// therefore cannot commit after another. The same transaction updates what the merchant's book withholds for the payment.

// decodePayment returns nil for a payment that does not exist.
func decodePayment(a store.Account) (*Payment, error) {
	p, err := store.Decode[*Payment](a)
	if err != nil || p == nil {
		return nil, err
	}
	p.counters = a.Counters
	if p.history, err = history.Decode(a.Counters); err != nil {
		return nil, err
	}
	return p, nil
}

func (s *Service) loadPayment(ctx context.Context, account string) (*Payment, store.Account, error) {
	stored, err := s.Store.Read(ctx, account)
	if err != nil {
		return nil, store.Account{}, err
	}
	p, err := decodePayment(stored[0])
	return p, stored[0], err
}

func (p *Payment) allRows() (rows []OrderRow) {
	channels := map[string]bool{}
	for _, a := range p.Attempts {
		if !channels[a.Channel] {
			rows = append(rows, p.orderRows(a.Channel)...)
		}
		channels[a.Channel] = true
	}
	return rows
}

func (r OrderRow) forJudge() history.Row {
	row := history.Row{Channel: r.channel, Key: r.Key(), Amount: r.Amount, State: r.State, AtMS: r.At.UnixMilli()}
	if r.Refund != "" {
		row.Amount = -r.Amount
	}
	return row
}

func (p *Payment) forJudge() history.Payment {
	facts := history.Payment{Amount: p.Request.Amount, Currency: p.Request.Currency, Record: p.history}
	for _, r := range p.allRows() {
		facts.Rows = append(facts.Rows, r.forJudge())
	}
	for _, a := range p.Adjusted {
		facts.Adjustments = append(facts.Adjustments, history.Adjustment{ID: a.ID, Amount: a.Amount})
	}
	return facts
}

// verdict is zero unless day end has recorded something.
func (p *Payment) verdict() history.Verdict {
	if !p.history.HasStatements() {
		return history.Verdict{}
	}
	return history.Judge(p.forJudge())
}

// historyChanges returns what must be added to the counters of the payment and of its merchant's book.
// It subtracts the stored counters, so it also corrects those that an older release has left outdated.
func (p *Payment) historyChanges() (own, book accounting.Counters, err error) {
	for id, purpose := range p.verdict().Assigned {
		p.history.SetPurpose(id, purpose)
	}
	if own, err = p.history.Counters(); err != nil {
		return nil, nil, err
	}
	if book, err = p.withheld(); err != nil {
		return nil, nil, err
	}
	for name, n := range p.counters {
		if accounting.IsWithheld(name) {
			book[name] -= n
		} else if strings.HasPrefix(name, history.CounterPrefix) {
			own[name] -= n
		}
	}
	own.Add(book, 1)
	isZero := func(_ string, n int64) bool { return n == 0 }
	maps.DeleteFunc(own, isZero)
	maps.DeleteFunc(book, isZero)
	return own, book, nil
}

func (p *Payment) withheld() (accounting.Counters, error) {
	v := p.verdict()
	if v.Unconfirmed == 0 {
		return accounting.Counters{}, nil
	}
	var fee int64
	if isSaleUnconfirmed := v.Unconfirmed > v.Disputed; isSaleUnconfirmed {
		fee = p.Terms.Fee
	}
	return p.sale().Withheld(p.postingOf(p.ID).Day, v.Unconfirmed, fee)
}

// postingOf returns the day and time of a posting. They are zero if it has no record.
func (p *Payment) postingOf(id string) accounting.Entry {
	e := accounting.Entry{ID: id}
	p.applyRecord(&e, p.counters)
	return e
}

// PaidRow is an order or refund that some statement must list.
type PaidRow struct {
	history.Row
	// KnownMS is when the service learned that it is paid. IsBooked means that only a line has shown that.
	KnownMS  int64
	IsBooked bool
}

// PaidRows returns all of them.
func (p *Payment) PaidRows() (rows []PaidRow) {
	for _, r := range p.allRows() {
		if r.State != channelfile.Paid {
			continue
		}
		row := PaidRow{Row: r.forJudge(), KnownMS: r.At.UnixMilli(), IsBooked: r.isBooked}
		if wasAccepted := slices.ContainsFunc(p.Refunds, func(made *refund) bool { return made.ID == r.Refund && !made.AcceptedAt.IsZero() }); !wasAccepted {
			row.KnownMS = cmp.Or(p.postingOf(cmp.Or(r.Refund, p.ID)).PostedMS, row.KnownMS)
		}
		rows = append(rows, row)
	}
	return rows
}

// History returns what is recorded. Only the edit of EditHistory may change it.
func (p *Payment) History() *history.Record { return &p.history }

// EditHistory commits what edit does to a payment's History. edit can run several times.
func (s *Service) EditHistory(ctx context.Context, id string, edit func(*Payment) error) (*Payment, error) {
	ctx, cancel := context.WithTimeout(ctx, store.RequestTimeout)
	defer cancel()
	p, _, err := s.updatePayment(ctx, id, func(p *Payment) (accounting.Counters, error) { return nil, edit(p) })
	return p, err
}
