package replicated

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/lockstep-tx/lockstep/participants/barrier"
)

// This file erases the personal data of a closed account.
//
// A region can receive an earlier posting after the closing one. It erases again after each, so all regions reach the same state.

const errClosed = barrier.Cause(barrier.CauseAccountClosed)

func closedError(id string) error {
	return fmt.Errorf("%w: %w: account %q is closed", barrier.ErrRefused, errClosed, id)
}

// eraseStates applies Table.Erase to a closed account in memory.
func (a *account) eraseStates() error {
	if !a.Closed {
		return nil
	}
	states := []*string{&a.Opening, &a.Settled, &a.Current}
	if a.row != "" {
		states = append(states, &a.row)
	}
	return a.store.table.erase(states...)
}

// eraseCopies removes the other copies of a closed account's data: payloads, the replicated opening, and stored releases.
func (a *account) eraseCopies(ctx context.Context) error {
	s := a.store
	isFolding := map[barrier.BranchKey]bool{} // A recovery may post the closing hold and fold the others at once.
	for _, e := range a.folding {
		isFolding[e.key()] = true
	}
	for _, state := range []string{posted, voided} {
		_, others, err := a.closingEntries(ctx, state) // The closing entry stays, because a handover may have to copy it.
		if err != nil {
			return err
		}
		for _, e := range others {
			if !isFolding[e.key()] {
				a.fold(e)
			}
		}
	}
	definition, err := s.definitions.Get(ctx, a.tx, a.id)
	if err == nil && definition.Account != "" && definition.Body != a.Opening {
		definition.Body = a.Opening
		err = s.definitions.Put(ctx, a.tx, definition.Definition, definition.Pending)
	}
	if err != nil {
		return fmt.Errorf("erase the opening of account %q: %w", a.id, err)
	}
	return s.barrier.EditReleased(ctx, a.tx, barrier.SlotOf(a.id), a.eraseFromRelease)
}

// closes is false for the entry of a branch that is no longer served.
func (s *store) closes(e entry) (bool, error) {
	i := slices.IndexFunc(s.handlers, func(h namedHandler) bool { return h.name == e.Handler })
	if i < 0 {
		return false, nil
	}
	return s.handlers[i].closes(e.Payload)
}

// closingEntries separates the account's closing entries in a state from its others.
func (a *account) closingEntries(ctx context.Context, state string) (closing, others []entry, _ error) {
	var failure error
	err := a.eachEntry(ctx, state, func(e entry) {
		closes, err := a.store.closes(e)
		failure = cmp.Or(failure, err)
		if closes {
			closing = append(closing, e)
		} else {
			others = append(others, e)
		}
	})
	return closing, others, cmp.Or(err, failure)
}

// eraseFromRelease drops the account from a release that was made before it closed. The closing try required that it had no other
// holds, so the release's holds have ended.
func (a *account) eraseFromRelease(data json.RawMessage) (json.RawMessage, error) {
	var release snapshot
	if err := json.Unmarshal(data, &release); err != nil {
		return nil, err
	}
	i := slices.IndexFunc(release.Accounts, func(m movedAccount) bool { return m.ID == a.id && !m.Record.Closed })
	if i < 0 {
		return nil, nil
	}
	release.Accounts = slices.Delete(release.Accounts, i, i+1)
	return json.Marshal(release)
}

// checkOpen refuses a try of a closed account. A closing try and any other hold exclude each other, so that Check sees the final state.
func (a *account) checkOpen(ctx context.Context, call *barrier.Call, e entry) error {
	switch {
	case call.Apply:
		return nil
	case a.Closed:
		return closedError(a.id)
	case a.Pending == 0 || !slices.ContainsFunc(a.store.handlers, func(h namedHandler) bool { return h.mayClose() }):
		return nil
	}
	if closes, err := a.store.closes(e); err != nil {
		return err
	} else if closes {
		return fmt.Errorf("%w: account %q cannot be closed while it has open transactions", barrier.ErrOngoing, a.id)
	}
	// A closing hold is the only one, so there is none if this batch has added another.
	if a.mayTry {
		return nil
	}
	closing, _, err := a.closingEntries(ctx, pending)
	if err != nil {
		return err
	}
	if len(closing) > 0 {
		return fmt.Errorf("%w: account %q is being closed", barrier.ErrOngoing, a.id)
	}
	a.mayTry = true
	return nil
}
