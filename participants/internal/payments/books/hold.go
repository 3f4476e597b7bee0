package books

import (
	"cmp"
	"net/http"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/internal/jsonapi"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/problem"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/trail"
)

// maxHolds keeps a book's document small.
const maxHolds = 20

// Hold is one reason to pay a merchant nothing.
type Hold struct {
	// Name is the reason, unless the request gave another.
	Name string `json:"name"`
	accounting.Author
}

// holds returns all of them. An older release stores only Hold.
func (b *book) holds() []Hold {
	if len(b.Holds) == 0 && b.Hold != nil {
		return []Hold{{b.Hold.Reason, *b.Hold}}
	}
	return b.Holds
}

func (b *book) setHolds(holds []Hold) {
	b.Holds, b.Hold = holds, nil
	if len(holds) > 0 {
		b.Hold = &holds[0].Author
	}
}

// place reports whether the hold is new.
func (b *book) place(h Hold) (bool, error) {
	holds := b.holds()
	if slices.ContainsFunc(holds, func(old Hold) bool { return old.Name == h.Name }) {
		return false, nil
	}
	if len(holds) >= maxHolds {
		return false, problem.Refused("too_many_holds", "", "a merchant can have %d holds", maxHolds)
	}
	b.setHolds(append(holds, h))
	return true, nil
}

// release returns the name of the hold that it has ended, or "". Without a name, it ends only a single hold.
func (b *book) release(name string) (string, error) {
	holds := b.holds()
	var names []string
	for _, h := range holds {
		names = append(names, h.Name)
	}
	if name == "" && len(holds) > 1 {
		return "", problem.Conflict("several_holds", "name", "the merchant has the holds %q; name the one to release", names)
	}
	i := slices.IndexFunc(holds, func(h Hold) bool { return name == "" || h.Name == name })
	if i < 0 {
		return "", nil
	}
	b.setHolds(slices.Delete(holds, i, i+1))
	return names[i], nil
}

// PostHold serves POST /merchants/{id}/hold. The holds are part of the book's document, which every settlement replaces.
// A settlement that commits after the answer has therefore seen them.
func (s *Keeper) PostHold(r *http.Request, merchant string) (any, error) {
	in, decodeErr := jsonapi.Decode[struct {
		Held   *bool  `json:"held"`
		Name   string `json:"name"`
		Reason string `json:"reason"`
	}](r.Body)
	author, err := trail.AuthorOf(r, in.Reason, s.Store.Clock())
	in.Name = strings.TrimSpace(in.Name)
	if err := cmp.Or(decodeErr, trail.RequireReason(in.Reason), err, problem.CheckText("name", in.Name, 0, trail.MaxReason)); err != nil {
		return nil, err
	}
	if in.Held == nil {
		return nil, problem.Invalid("held", "it must be true or false")
	}
	var refusal error
	head, err := trail.Update(r.Context(), s.Store, store.BookAccount(merchant), func(b *book) *accounting.Action {
		record := &accounting.Action{Author: author, Merchant: merchant, Old: accounting.Values{"held": b.Hold != nil}}
		var isChanged bool
		if *in.Held {
			record.Type, record.Number = "payout.held", cmp.Or(in.Name, author.Reason)
			isChanged, refusal = b.place(Hold{record.Number, author})
		} else {
			record.Type = "payout.released"
			record.Number, refusal = b.release(in.Name)
			isChanged = record.Number != ""
		}
		if !isChanged {
			return nil
		}
		record.New = accounting.Values{"held": b.Hold != nil}
		return record
	})
	return map[string]any{"held": head.Hold != nil, "holds": append([]Hold{}, head.holds()...), "last_cycle": head.LastCycle}, cmp.Or(err, refusal)
}
