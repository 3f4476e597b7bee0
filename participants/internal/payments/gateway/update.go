package gateway

import (
	"cmp"
	"context"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/problem"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
)

// updatePayment applies edit to the current payment, and commits the result together with the posting that edit returns.
// edit can run several times. If it changes nothing, nothing is written. changed is true only if this call's commit has changed the document.
func (s *Service) updatePayment(ctx context.Context, id string, edit func(*Payment) (accounting.Counters, error)) (p *Payment, changed bool, err error) {
	err = store.Retry(ctx, func() error {
		accounts, err := s.Store.Read(ctx, PaymentAccount(id))
		if err != nil {
			return err
		}
		p, changed, err = s.editPayment(ctx, id, accounts[0], edit)
		return err
	})
	return p, changed, err
}

// editPayment is one try of updatePayment, on a given version.
func (s *Service) editPayment(ctx context.Context, id string, a store.Account, edit func(*Payment) (accounting.Counters, error)) (*Payment, bool, error) {
	p, err := decodePayment(a)
	if err != nil || p == nil {
		return nil, false, cmp.Or(err, problem.NotFound("payment", id))
	}
	before, notices := p.stake(), len(p.Notices)
	posting, err := edit(p)
	if err == nil && len(p.Notices) > notices && p.Claimant != "" {
		err = s.Notifier.SkipWithoutURL(ctx, p.Merchant, p.Notices)
	}
	changes := []store.Change{s.Store.Write(PaymentAccount(id), a, p)}
	if err != nil {
		return p, false, err
	}
	var recorded map[string]int64
	if posting != nil {
		recorded = p.recordPosting(posting, changes[0].Write.UpdatedMS)
	}
	own, book, err := p.historyChanges()
	isChanged := changes[0].Write.Data != a.Data
	if err != nil || !isChanged && len(own) == 0 {
		return p, false, err
	}
	own.Add(recorded, 1)
	book.Add(posting, 1)
	changes[0].Add = own
	if len(book) > 0 {
		changes = append(changes, store.Change{Account: store.BookAccount(p.Merchant), Add: book})
	}
	if err := s.commitPayment(ctx, before, p, changes); err != nil {
		return p, false, err
	}
	p.written = *changes[0].Write
	return p, isChanged, nil
}
