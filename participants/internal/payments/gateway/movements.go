package gateway

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/messages"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
)

func (p *Payment) event(kind, id string) messages.Event {
	r := p.Request
	return messages.Event{ID: id, Type: kind, Merchant: p.Merchant, Payment: p.ID, OrderNo: r.OrderNo, Amount: r.Amount, Currency: r.Currency, Reason: p.Reason}
}

// messages returns one message for each movement of the payment's money.
func (p *Payment) messages() (all []messages.Message) {
	times := map[string]time.Time{p.ID: p.PaidAt}
	for _, r := range p.Refunds {
		times[r.ID] = r.RefundedAt
	}
	for _, a := range p.Adjustments {
		times[a.eventID()] = a.At
	}
	for _, n := range p.Notices {
		at := times[n.Event.ID]
		if at.IsZero() {
			continue
		}
		m := messages.Message{Event: n.Event, Method: p.Request.Method, Buyer: p.Request.Payer, TopUp: p.Request.TopUp, Order: p.Request.Order, AtMS: at.UnixMilli()}
		m.Merchant = cmp.Or(p.Claimant, p.Merchant)
		if m.Type == messages.TypePaid {
			m.Fee = p.Terms.Fee
		}
		all = append(all, m)
	}
	return all
}

// Flag lists it for operators if a notice was abandoned.
func (p *Payment) Flag() int64 { return p.Notices.Flag() }

// Movements returns the merchant of a stored payment, and one message for each movement of its money.
// hasClaim is false for a payment that shares nothing with the balances.
func Movements(a store.Account) (merchant string, hasClaim bool, all []messages.Message, _ error) {
	p, err := store.Decode[Payment](a)
	return p.Merchant, p.Claimant != "", p.messages(), err
}

// Terms reads the settlement terms of payments from this region's database, by the ids of their messages.
func (s *Service) Terms(ctx context.Context, ids []string) (map[string]accounting.Terms, error) {
	accounts := make([]string, len(ids))
	for i, id := range ids {
		accounts[i] = PaymentAccount(id)
	}
	found, err := s.Store.LocalAll(ctx, accounts)
	if err != nil {
		return nil, err
	}
	terms := map[string]accounting.Terms{}
	for i, id := range ids {
		reading := found[accounts[i]]
		p, err := store.Decode[Payment](reading.State)
		if err := cmp.Or(reading.Err, err); err != nil {
			return nil, fmt.Errorf("payment %s: %w", id, err)
		}
		if reading.State.Version == 0 {
			return nil, fmt.Errorf("payment %s has not reached this region yet", id)
		}
		for _, e := range p.Postings(reading.State) {
			gross := e.Line.Gross + e.Line.Refunded
			if p.Request.TopUp != "" {
				gross = e.Line.Amount + e.Line.RefundAmount
			}
			terms[e.ID] = accounting.Terms{Currency: p.Terms.Currency, Gross: max(gross, -gross)}
		}
	}
	return terms, nil
}
