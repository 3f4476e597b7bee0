// Package trail stores the audit trail of the payment service's documents (docs/reference/books.md).
//
// A record is a document itself, so it has global durability, and drift scans and backups cover it. A deposit, an adjustment and a
// payment's correction have their authors in their own accounts. Package listing merges them all.
package trail

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/listing"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/problem"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
	"github.com/lockstep-tx/lockstep/participants/payment"
)

// MaxReason bounds a reason, in bytes.
const MaxReason = 200

// Writer is the part of store.Store that prepares a change.
type Writer interface {
	Write(id string, previous store.Account, document any) store.Change
}

// AuthorOf returns the sender of a request. The reason may be empty.
func AuthorOf(r *http.Request, reason string, now time.Time) (accounting.Author, error) {
	reason = strings.TrimSpace(reason)
	return accounting.Author{By: problem.OperatorOf(r), Reason: reason, At: now}, problem.CheckText("reason", reason, 0, MaxReason)
}

// RequireReason refuses a blank reason.
func RequireReason(reason string) error {
	return problem.CheckText("reason", strings.TrimSpace(reason), 1, MaxReason)
}

// With returns a document's change followed by its record. Commit them together.
func With(w Writer, change store.Change, a accounting.Action) []store.Change {
	_, _, tag := store.Split(change.Account)
	name := store.Hash("audit", string(store.Encode([]any{change.Account, change.Write.Version, a})))
	a.ID = cmp.Or(a.ID, name)
	return []store.Change{change, w.Write(store.ID(store.KindAudit, name, tag), store.Account{}, a)}
}

// TypeRefund is the type of an operator's refund.
const TypeRefund = "refund.requested"

// The outcomes of Around.
const (
	requested = "requested"
	accepted  = "accepted"
	Refused   = "refused"
)

// Around records a change that cannot share a transaction with its record. The record commits first, so no change lacks one.
// It stays requested while the outcome is unknown. Repeats by one author share it. tag chooses its slot.
func Around(ctx context.Context, s store.Editor, tag string, a accounting.Action, change func() error) error {
	undated := a
	undated.At = time.Time{}
	a.ID = store.Hash("audit", string(store.Encode(undated)))
	record := func(outcome string) error {
		_, err := store.Update(ctx, s, store.ID(store.KindAudit, a.ID, tag), func(stored *accounting.Action) error {
			if stored.ID == "" || stored.Outcome == Refused {
				*stored = a
			}
			if stored.Outcome != accepted {
				stored.Outcome = outcome
			}
			return nil
		})
		return err
	}
	if err := record(requested); err != nil {
		return err
	}
	err := change()
	switch answer, isProblem := errors.AsType[*payment.Problem](err); {
	case err == nil:
		return record(accepted)
	case errors.Is(err, store.ErrConflict), isProblem && answer.Status < http.StatusInternalServerError:
		return cmp.Or(record(Refused), err)
	}
	return err
}

// Items returns what a stored record lists.
func Items(account string, stored store.Account) ([]listing.Item, error) {
	a, err := store.Decode[*accounting.Action](stored)
	if a == nil || err != nil {
		return nil, err
	}
	return []listing.Item{listing.ItemOf(account, *a)}, nil
}

// Update is store.Update with a record. If edit returns none, nothing is written.
func Update[T any](ctx context.Context, s store.Editor, id string, edit func(*T) *accounting.Action) (*T, error) {
	ctx, cancel := context.WithTimeout(ctx, store.RequestTimeout)
	defer cancel()
	var document T
	return &document, store.Retry(ctx, func() (err error) {
		var stored store.Account
		if document, stored, err = store.Load[T](ctx, s, id); err != nil {
			return err
		}
		if stored.Pending > 0 { // An earlier request may still change it.
			return store.ErrConflict
		}
		record := edit(&document)
		if record == nil {
			return nil
		}
		return s.Commit(ctx, With(s, s.Write(id, stored, &document), *record)...)
	})
}
