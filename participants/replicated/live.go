package replicated

import (
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/outcome"
	"github.com/lockstep-tx/lockstep/region/format"
	"github.com/lockstep-tx/lockstep/region/history"
)

// This file ends a slot's home here without reading its history. catchup.go explains why the new home needs none.

// ReleaseLive releases the slots' holds and at-risk counters.
func (s *store) ReleaseLive(ctx context.Context, homes []barrier.Home) error {
	return s.barrier.ReleaseLive(ctx, homes, func(tx *sql.Tx, slots []*barrier.Leaving) error {
		receipts := map[int]receipt{}
		for _, l := range slots {
			receipts[l.Slot] = receipt{released: l.Epoch}
		}
		if err := s.RequireAdopted(ctx, tx, slices.Sorted(maps.Keys(receipts))); err != nil {
			return err
		}
		if err := s.writeReceipts(ctx, tx, ownRelease, receipts); err != nil {
			return err
		}
		return s.takeLive(ctx, tx, slots, func(out *snapshot, id string, holds []entry) error {
			return s.update(ctx, tx, id, func(a *account) error { return a.release(ctx, out, holds) })
		})
	})
}

// HomesLive announces homes. For a slot that was failed over, it gives up the holds and keeps them as evidence.
func (s *store) HomesLive(ctx context.Context, homes []barrier.Home) error {
	return s.barrier.HomesLive(ctx, homes, s.demoteLive(ctx))
}

func (s *store) demoteLive(ctx context.Context) barrier.TakeLiveFunc {
	return func(tx *sql.Tx, slots []*barrier.Leaving) error {
		return s.takeLive(ctx, tx, slots, func(out *snapshot, id string, holds []entry) error { return s.demote(ctx, tx, out, id, holds) })
	}
}

// takeLive has take add each live account to its slot's snapshot.
func (s *store) takeLive(ctx context.Context, tx *sql.Tx, leaving []*barrier.Leaving, take func(out *snapshot, id string, holds []entry) error) error {
	slots, holds := make([]int, len(leaving)), map[int][]entry{}
	for i, l := range leaving {
		slots[i] = l.Slot
	}
	// The order makes every database use the index by state, whatever its statistics say.
	err := s.eachEntry(ctx, tx, "AND state = 'pending' ORDER BY changed_ms", nil, func(e entry) {
		if slot := barrier.SlotOf(e.Account); slices.Contains(slots, slot) {
			holds[slot] = append(holds[slot], e)
		}
	})
	if err != nil {
		return fmt.Errorf("read the holds of %d slots: %w", len(slots), err)
	}
	digests, err := s.readDigests(ctx, tx, slots)
	if err != nil {
		return err
	}
	for _, l := range leaving {
		live, err := s.liveAccounts(ctx, tx, l, holds[l.Slot], digests[l.Slot])
		if err != nil {
			return err
		}
		out := snapshot{Version: format.Replicated.Version, Accounts: []movedAccount{}, Released: l.Epoch}
		for _, id := range slices.Sorted(maps.Keys(live)) {
			if err := take(&out, id, live[id]); err != nil {
				return err
			}
			out.Fields = s.fields
		}
		l.Open = keysOf(holds[l.Slot])
		if l.Data, err = json.Marshal(out); err != nil {
			return fmt.Errorf("encode slot %d: %w", l.Slot, err)
		}
	}
	return nil
}

// liveAccounts returns a slot's accounts that have holds or have used an at-risk cap, with their pending entries.
func (s *store) liveAccounts(ctx context.Context, tx *sql.Tx, l *barrier.Leaving, holds []entry, d slotDigest) (map[string][]entry, error) {
	live, held := map[string][]entry{}, int64(0)
	for _, e := range holds {
		live[e.Account] = append(live[e.Account], e)
		held += e.fingerprint()
	}
	// The digest proves that no hold has lost its entry.
	capped := l.Policy.Risk == barrier.RiskLimit
	if d.counts > 0 && d.held == reduce(held) && !capped {
		return live, nil
	}
	return live, s.eachRecord(ctx, tx, l.Slot, "", func(id string, stored storedRecord) {
		if _, listed := live[id]; !listed && (stored.Pending != 0 || capped && stored.RiskEpoch == l.Policy.Since && stored.RiskUsed != 0) {
			live[id] = nil
		}
	})
}

// liveReleases leaves out full snapshots, which may be too large for one answer.
func (s *store) liveReleases(ctx context.Context, in history.Selection) ([]history.Release, error) {
	var own map[int]receipt
	if err := s.inSnapshot(ctx, func(tx *sql.Tx) (err error) {
		own, err = s.readReceipts(ctx, tx, ownRelease, in.Slots)
		return err
	}); err != nil {
		return nil, err
	}
	releases, err := s.barrier.LastReleases(ctx, slices.Collect(maps.Keys(own)))
	return slices.DeleteFunc(releases, func(r history.Release) bool { return r.Epoch != own[r.Slot].released }), err
}

func (s *store) adoptAll(ctx context.Context, releases []history.Release) (struct{}, error) {
	receipts := &adoptable{}
	for _, r := range releases {
		receipts.slots = append(receipts.slots, r.Slot)
	}
	return struct{}{}, s.barrier.AdoptAll(ctx, releases, func(tx *sql.Tx, slot int, data json.RawMessage, _, fresh []barrier.Row) error {
		return s.give(ctx, tx, receipts, slot, data, fresh)
	})
}

// demote drops an account's holds. Damage must not stop it, because the new home already serves the account.
func (s *store) demote(ctx context.Context, tx *sql.Tx, out *snapshot, id string, holds []entry) error {
	var marked []barrier.BranchSlot
	for _, e := range holds {
		if err := s.deleteEntry(ctx, tx, e.key()); err != nil {
			return err
		}
		if e.hold != outcome.Unmarked {
			marked = append(marked, e.slot())
		}
	}
	if err := s.barrier.RecordSlots(ctx, tx, marked); err != nil {
		return fmt.Errorf("record the slots of the holds of account %q: %w", id, err)
	}
	evidence := movedAccount{ID: id, Entries: holds}
	err := s.update(ctx, tx, id, func(a *account) error {
		evidence.Record = a.record
		if a.row == a.Current { // An altered row is left for drift to report.
			a.row = a.Settled
		}
		a.Current = a.Settled
		a.Pending = 0
		return nil
	})
	out.Accounts = append(out.Accounts, evidence)
	if unusable(err) { // Its repair rebuilds the record from the remaining entries.
		return nil
	}
	return err
}
