package messages

import (
	"context"
	"errors"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
)

// countedDocuments limits the work of Undelivered, for waiting and for abandoned documents.
const countedDocuments = 4000

// Undelivered counts the messages and notifications in this region's database that no receiver has taken.
type Undelivered struct {
	// New ones have not failed yet. Abandoned ones are not tried again until an operator resends them.
	New, Retrying, Abandoned int
}

// Undelivered understates a backlog of more than countedDocuments.
func (s *Sender) Undelivered(ctx context.Context) (u Undelivered, _ error) {
	count := func(id string, a store.Account) error {
		switch kind, _, _ := store.Split(id); kind {
		case store.KindDelivery:
			d, err := store.Decode[Delivery](a)
			u.add(d.State, d.Tries, len(d.Left))
			return err
		case store.KindPayment, store.KindSettlement:
			all, err := noticesOf(a)
			for _, n := range all {
				u.add(n.State, n.Tries, 1)
			}
			return err
		}
		return nil
	}
	waiting := s.Store.Scan(ctx, "due_ms > 0 ORDER BY due_ms LIMIT ?", []any{countedDocuments}, count)
	abandoned := s.Store.Scan(ctx, "due_ms = ? LIMIT ?", []any{store.FlagAbandoned, countedDocuments}, count)
	return u, errors.Join(waiting, abandoned)
}

func (u *Undelivered) add(state string, tries, messages int) {
	switch {
	case state == DeliveryAbandoned:
		u.Abandoned += messages
	case state == DeliveryPending && tries > 0:
		u.Retrying += messages
	case state == DeliveryPending:
		u.New += messages
	}
}

// noticesOf reads the notices of a payment or a settlement.
func noticesOf(stored store.Account) (Notices, error) {
	document, err := store.Decode[struct{ Notices, Notifications Notices }](stored)
	return append(document.Notices, document.Notifications...), err
}
