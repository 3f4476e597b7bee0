package books

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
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

// holdPrefix starts the name of a book's counter for a hold, which follows in JSON. An older release keeps counters when it rewrites
// the book. It knows only the document's Hold, which therefore repeats the first one.
const holdPrefix = "hold|"

// holds are a merchant's, oldest first.
type holds []Hold

func holdsOf(head book, counters map[string]int64) (all holds, _ error) {
	for _, name := range slices.Sorted(maps.Keys(counters)) {
		text, isHold := strings.CutPrefix(name, holdPrefix)
		if !isHold {
			continue
		}
		var h Hold
		if err := json.Unmarshal([]byte(text), &h); err != nil {
			return nil, fmt.Errorf("a payout hold is damaged; run lockstep drift run: %w", err)
		}
		all = append(all, h)
	}
	isByOlderRelease := head.Hold != nil && !slices.ContainsFunc(all, func(h Hold) bool { return h.At.Equal(head.Hold.At) && h.Reason == head.Hold.Reason })
	if isByOlderRelease {
		all = append(all, Hold{head.Hold.Reason, *head.Hold})
	}
	slices.SortStableFunc(all, func(a, b Hold) int { return a.At.Compare(b.At) })
	return all, nil
}

// first returns nil if there is none.
func (all holds) first() *accounting.Author {
	if len(all) == 0 {
		return nil
	}
	return &all[0].Author
}

// replacing returns the change that stores them in place of a book's.
func (all holds) replacing(counters map[string]int64) map[string]int64 {
	change := map[string]int64{}
	for name, n := range counters {
		if strings.HasPrefix(name, holdPrefix) {
			change[name] = -n
		}
	}
	for _, h := range all {
		change[holdPrefix+string(store.Encode(h))]++
	}
	maps.DeleteFunc(change, func(_ string, n int64) bool { return n == 0 })
	return change
}

// place returns the hold's name, or "" if it exists.
func (all *holds) place(h Hold) (string, error) {
	if slices.ContainsFunc(*all, func(old Hold) bool { return old.Name == h.Name }) {
		return "", nil
	}
	if len(*all) >= maxHolds {
		return "", problem.Refused("too_many_holds", "", "a merchant can have %d holds", maxHolds)
	}
	*all = append(*all, h)
	return h.Name, nil
}

// release returns the name of the hold that it has ended, or "". Without a name, it ends only a single hold.
func (all *holds) release(name string) (string, error) {
	var names []string
	for _, h := range *all {
		names = append(names, h.Name)
	}
	if name == "" && len(names) > 1 {
		return "", problem.Conflict("several_holds", "name", "the merchant has the holds %q; name the one to release", names)
	}
	i := slices.IndexFunc(names, func(own string) bool { return name == "" || own == name })
	if i < 0 {
		return "", nil
	}
	*all = slices.Delete(*all, i, i+1)
	return names[i], nil
}

// PostHold serves POST /merchants/{id}/hold. The holds change together with the book's document, which every settlement replaces.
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
	record := accounting.Action{Type: "payout.released", Author: author, Merchant: merchant}
	edit := func(all *holds) (string, error) { return all.release(in.Name) }
	if *in.Held {
		record.Type = "payout.held"
		edit = func(all *holds) (string, error) { return all.place(Hold{cmp.Or(in.Name, author.Reason), author}) }
	}
	head, all, err := s.editHolds(r.Context(), record, edit)
	return map[string]any{"held": len(all) > 0, "holds": append(holds{}, all...), "last_cycle": head.LastCycle}, err
}

// editHolds commits nothing unless edit returns the name of a hold that it has changed.
func (s *Keeper) editHolds(ctx context.Context, record accounting.Action, edit func(*holds) (string, error)) (head book, all holds, err error) {
	ctx, cancel := context.WithTimeout(ctx, store.RequestTimeout)
	defer cancel()
	account := store.BookAccount(record.Merchant)
	err = store.Retry(ctx, func() (err error) {
		var stored store.Account
		if head, stored, err = store.Load[book](ctx, s.Store, account); err != nil {
			return err
		}
		if stored.Pending > 0 { // An earlier request may still change it.
			return store.ErrConflict
		}
		if all, err = holdsOf(head, stored.Counters); err != nil {
			return err
		}
		record.Old = accounting.Values{"held": len(all) > 0}
		if record.Number, err = edit(&all); err != nil || record.Number == "" {
			return err
		}
		record.New = accounting.Values{"held": len(all) > 0}
		head.Hold = all.first()
		change := s.Store.Write(account, stored, head)
		change.Add = all.replacing(stored.Counters)
		return s.Store.Commit(ctx, trail.With(s.Store, change, record)...)
	})
	return head, all, err
}
