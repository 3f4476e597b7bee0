package payments

import (
	"context"
	"fmt"
	"maps"
	"reflect"
	"slices"

	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/participants/internal/firstn"
	"github.com/lockstep-tx/lockstep/participants/internal/outbox"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/books"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/gateway"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/messages"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
	"github.com/lockstep-tx/lockstep/participants/internal/recheck"
)

// report is the answer of GET /state. It covers this region's homes and replicas.
type report struct {
	Payments      map[gateway.State]int `json:"payments"`
	Refunds       map[gateway.State]int `json:"refunds"`
	Notifications map[string]int        `json:"notifications"`
	// Messages counts the deliveries of batched messages by state. Unbooked counts the payments and refunds that may be in no batch yet.
	Messages map[string]int `json:"messages,omitempty"`
	Unbooked int            `json:"unbooked,omitempty"`
	// Unresolved lists up to maxListed payments that are waiting for a channel's answer.
	Unresolved []string `json:"unresolved"`
	// Review lists up to maxListed order and refund numbers that an operator must resolve.
	Review []string `json:"review"`
	// Balances sum the merchants' books, by account and currency.
	Balances map[string]map[string]int64 `json:"balances"`
	// Faults are meaningful only when no payment is changing and replication has caught up.
	Faults []string `json:"faults"`
	// Unconfirmed are those of Faults that only the second of two readings had.
	Unconfirmed []string `json:"unconfirmed,omitempty"`

	stored, posted map[string]accounting.Counters // by merchant
	faulty         *firstn.Set[string]            // the faults, by their subject
	violations     map[string]string              // the listed faults, by their subject
}

const maxListed, maxFaults = 100, 5000

// confirmedAudit is audit with a second reading, which marks the faults that payments in flight may have caused.
func (s *Service) confirmedAudit(ctx context.Context) (*report, error) {
	r, unconfirmed, err := recheck.Read(ctx, s.pause, s.audit, func(r *report) []string { return r.Faults })
	if err != nil {
		return nil, err
	}
	r.Unconfirmed = unconfirmed
	return r, nil
}

// audit recomputes each merchant's balances from the legs of its payments, refunds and settlements.
func (s *Service) audit(ctx context.Context) (*report, error) {
	r := &report{
		Payments: map[gateway.State]int{}, Refunds: map[gateway.State]int{}, Notifications: map[string]int{}, Unresolved: []string{}, Review: []string{}, Faults: []string{},
		Messages: map[string]int{}, stored: map[string]accounting.Counters{}, posted: map[string]accounting.Counters{}, faulty: firstn.New[string](maxFaults),
	}
	err := s.eachOutbox(func(list *outbox.Outbox) error {
		n, err := list.Count(ctx)
		r.Unbooked += n
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("count the unbooked payments: %w", err)
	}
	if err := s.store.Scan(ctx, "kind IN (?, ?, ?, ?, ?) ORDER BY id", []any{store.KindPayment, store.KindBook, store.KindSettlement, store.KindBatch, store.KindDelivery}, r.add); err != nil {
		return nil, err
	}
	total := accounting.Counters{}
	for _, merchant := range slices.Sorted(maps.Keys(r.posted)) {
		if stored, posted := r.stored[merchant].Balances(), r.posted[merchant].Balances(); !reflect.DeepEqual(stored, posted) {
			r.faulty.Add(merchant, fmt.Sprintf("the book of %s has %v, but its postings sum to %v", merchant, stored, posted))
		}
		for name, n := range r.stored[merchant] {
			total[name] += n
		}
	}
	r.Balances = total.Balances()
	r.violations = map[string]string{}
	for subject, text := range r.faulty.All() {
		r.fault(subject, text)
	}
	if n := r.faulty.Omitted(); n > 0 {
		r.fault("more faults", fmt.Sprintf("%d more faults are not listed", n))
	}
	return r, nil
}

// invariants reports the audit's faults to drift scans.
func (s *Service) invariants(ctx context.Context, _ func(string) bool) (branch.Invariants, error) {
	r, err := s.audit(ctx)
	if err != nil {
		return branch.Invariants{}, err
	}
	return branch.Invariants{Violations: r.violations}, nil
}

func (r *report) fault(subject, text string) {
	r.Faults = append(r.Faults, text)
	r.violations[subject] = text
}

func (r *report) add(id string, a store.Account) error {
	if a.Writes != a.Version {
		r.faulty.Add(id, fmt.Sprintf("%s has %d committed writes but version %d", id, a.Writes, a.Version))
	}
	switch kind, _, tag := store.Split(id); {
	case kind == store.KindBook:
		r.stored[tag] = a.Counters
		r.post(tag, nil, nil)
	case a.Version == 0:
	case kind == store.KindBatch:
		b, err := store.Decode[books.Batch](a)
		r.post(tag, b.Legs, nil)
		return err
	case kind == store.KindDelivery:
		d, err := store.Decode[messages.Delivery](a)
		r.Messages[messages.DeliveryDone] += d.Messages - len(d.Left)
		r.Messages[d.State] += len(d.Left)
		return err
	case kind == store.KindSettlement:
		st, err := store.Decode[*books.Settlement](a)
		if err != nil {
			return err
		}
		r.post(st.Merchant, st.Legs, st.Notices)
	default:
		p, err := store.Decode[*gateway.Payment](a)
		if err != nil {
			return err
		}
		r.Payments[p.State()]++
		waiting := p.InReview()
		r.Review = append(r.Review, waiting[:min(len(waiting), maxListed-len(r.Review))]...)
		r.post(p.Merchant, p.Legs, p.Notices)
		for _, adjusted := range p.Adjustments {
			r.post(p.Merchant, adjusted.Legs, nil)
		}
		for _, refund := range p.Refunds {
			r.Refunds[refund.State]++
			r.post(p.Merchant, refund.Legs, nil)
		}
		if (p.State() == gateway.Processing || p.RefundTotal(gateway.Processing) > 0) && len(r.Unresolved) < maxListed {
			r.Unresolved = append(r.Unresolved, p.ID)
		}
	}
	return nil
}

func (r *report) post(merchant string, legs []accounting.Leg, all messages.Notices) {
	if r.posted[merchant] == nil {
		r.posted[merchant] = accounting.Counters{}
	}
	r.posted[merchant].Post(legs)
	for _, n := range all {
		r.Notifications[n.State]++
	}
}
