package replicated

import (
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/region/format"
)

// This file ends a slot's home here without reading its history. catchup.go explains why the new home needs none.

// ReleaseLive releases a slot's holds and at-risk counters.
func (s *store) ReleaseLive(ctx context.Context, h barrier.Home) error {
	return s.barrier.ReleaseLive(ctx, h.Slot, h.Epoch, func(tx *sql.Tx, slot int, policy barrier.Policy) (json.RawMessage, []barrier.BranchKey, error) {
		if err := s.writeReceipts(ctx, tx, ownRelease, map[int]receipt{slot: {released: h.Epoch}}); err != nil {
			return nil, nil, err
		}
		out := &snapshot{Released: h.Epoch}
		return s.takeLive(ctx, tx, slot, policy, out, func(id string, holds []entry) error {
			return s.update(ctx, tx, id, func(a *account) error { return a.release(ctx, out, holds) })
		})
	})
}

// HomesLive announces homes. For a slot that was failed over, it gives up the holds and keeps them as evidence.
func (s *store) HomesLive(ctx context.Context, homes []barrier.Home) error {
	return s.barrier.HomesLive(ctx, homes, func(tx *sql.Tx, slot int, _ barrier.Policy) (json.RawMessage, []barrier.BranchKey, error) {
		out := &snapshot{}
		return s.takeLive(ctx, tx, slot, barrier.Policy{}, out, func(id string, holds []entry) error { return s.demote(ctx, tx, out, id, holds) })
	})
}

// takeLive calls take for each live account, and then encodes out.
func (s *store) takeLive(ctx context.Context, tx *sql.Tx, slot int, policy barrier.Policy, out *snapshot, take func(id string, holds []entry) error) (json.RawMessage, []barrier.BranchKey, error) {
	out.Version = format.Replicated.Version
	out.Accounts = []movedAccount{}
	live, err := s.liveAccounts(ctx, tx, slot, policy)
	if err != nil {
		return nil, nil, err
	}
	var open []barrier.BranchKey
	for _, id := range slices.Sorted(maps.Keys(live)) {
		if err := take(id, live[id]); err != nil {
			return nil, nil, err
		}
		out.Fields = s.fields
		open = append(open, keysOf(live[id])...)
	}
	data, err := json.Marshal(out)
	return data, open, err
}

// liveAccounts returns a slot's accounts that have holds or have used an at-risk cap, with their pending entries.
func (s *store) liveAccounts(ctx context.Context, tx *sql.Tx, slot int, policy barrier.Policy) (map[string][]entry, error) {
	live, held := map[string][]entry{}, int64(0)
	// The order makes every database use the index by state, whatever its statistics say.
	err := s.eachEntry(ctx, tx, "AND state = 'pending' ORDER BY changed_ms", nil, func(e entry) {
		if barrier.SlotOf(e.Account) == slot {
			live[e.Account] = append(live[e.Account], e)
			held += e.fingerprint()
		}
	})
	if err != nil {
		return nil, fmt.Errorf("read the holds of slot %d: %w", slot, err)
	}
	digests, err := s.readDigests(ctx, tx, []int{slot})
	if err != nil {
		return nil, err
	}
	// The digest proves that no hold has lost its entry.
	capped := policy.Risk == barrier.RiskLimit
	if d := digests[slot]; d.counts > 0 && d.held == reduce(held) && !capped {
		return live, nil
	}
	return live, s.eachRecord(ctx, tx, slot, "", func(id string, stored storedRecord) {
		if _, listed := live[id]; !listed && (stored.Pending != 0 || capped && stored.RiskEpoch == policy.Since) {
			live[id] = nil
		}
	})
}

// demote drops an account's holds. Damage must not stop it, because the new home already serves the account.
func (s *store) demote(ctx context.Context, tx *sql.Tx, out *snapshot, id string, holds []entry) error {
	for _, e := range holds {
		if err := s.deleteEntry(ctx, tx, e.key()); err != nil {
			return err
		}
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
