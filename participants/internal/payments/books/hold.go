package books

import (
	"cmp"
	"net/http"

	"github.com/lockstep-tx/lockstep/participants/internal/jsonapi"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/problem"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/trail"
)

// PostHold serves POST /merchants/{id}/hold. The hold is part of the book's document, which every settlement replaces.
// A settlement that commits after the answer has therefore seen it.
func (s *Keeper) PostHold(r *http.Request, merchant string) (any, error) {
	in, decodeErr := jsonapi.Decode[struct {
		Held   *bool  `json:"held"`
		Reason string `json:"reason"`
	}](r.Body)
	author, err := trail.AuthorOf(r, in.Reason, s.Store.Clock())
	if err := cmp.Or(decodeErr, trail.RequireReason(in.Reason), err); err != nil {
		return nil, err
	}
	if in.Held == nil {
		return nil, problem.Invalid("held", "it must be true or false")
	}
	head, err := trail.Update(r.Context(), s.Store, store.BookAccount(merchant), func(b *book) *accounting.Action {
		record := &accounting.Action{Author: author, Merchant: merchant, Old: accounting.Values{"held": b.Hold != nil}, New: accounting.Values{"held": *in.Held}}
		switch {
		case *in.Held == (b.Hold != nil):
			return nil
		case *in.Held:
			b.Hold = &author
			record.Type = "payout.held"
		default:
			b.Hold = nil
			record.Type = "payout.released"
		}
		return record
	})
	return map[string]any{"held": head.Hold != nil, "last_cycle": head.LastCycle}, err
}
