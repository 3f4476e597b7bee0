package replicated

import (
	"cmp"
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/region/format"
)

// snapshot carries a slot's accounts to their new home.
type snapshot struct {
	Version  int            `json:"version"`
	Accounts []movedAccount `json:"replicated_accounts"`
	// Fields are those of the source's state type.
	Fields fields `json:"fields,omitempty"`
	// Released is the epoch of a live release, which has only the accounts with holds or at-risk debits; see live.go.
	Released int64 `json:"released,omitempty"`
}

type movedAccount struct {
	ID     string `json:"id"`
	Record record `json:"record"`
	// Entries are the holds, and the postings that the new home may not have received yet.
	Entries []entry `json:"entries"`
}

// Take implements branch.Movable, for coordinators and peers that cannot use a live release. It lists every account of the slot.
func (s *store) Take(ctx context.Context, tx *sql.Tx, slot int, rows []barrier.Row) (json.RawMessage, error) {
	idle, err := s.idleRecords(ctx, tx, slot)
	if err != nil {
		return nil, err
	}
	byAccount, err := s.slotEntries(ctx, tx, slot, rows)
	if err != nil {
		return nil, err
	}
	out := snapshot{Version: format.Replicated.Version, Accounts: []movedAccount{}, Fields: s.fields}
	for _, id := range slices.Sorted(maps.Keys(byAccount)) {
		if r, ok := idle[id]; ok {
			if err := s.table.normalize(&r.Opening, &r.Settled, &r.Current); err != nil {
				return nil, err
			}
			out.Accounts = append(out.Accounts, movedAccount{id, r.record, byAccount[id]})
			continue
		}
		if err := s.update(ctx, tx, id, func(a *account) error { return a.release(ctx, &out, byAccount[id]) }); err != nil {
			return nil, err
		}
	}
	return json.Marshal(out)
}

// release adds the account to a snapshot. It undoes the holds among its entries, because a replica has none.
func (a *account) release(ctx context.Context, out *snapshot, entries []entry) error {
	if err := a.requireVerified(ctx); err != nil {
		return err
	}
	out.Accounts = append(out.Accounts, movedAccount{a.id, a.record, entries})
	for _, e := range entries {
		if e.State != pending || e.damaged {
			continue
		}
		if err := a.move(e, absent); err != nil {
			return err
		}
	}
	return a.verifyEntries(ctx, pending)
}

// idleRecords returns a slot's intact records that have no holds. A handover need not rewrite them one by one.
func (s *store) idleRecords(ctx context.Context, tx *sql.Tx, slot int) (map[string]storedRecord, error) {
	idle := map[string]storedRecord{}
	err := s.eachRecord(ctx, tx, slot, s.forUpdate(), func(id string, stored storedRecord) {
		if stored.err == nil && stored.Pending == 0 && !stored.Unverified {
			idle[id] = stored
		}
	})
	if err != nil || len(idle) == 0 {
		return nil, err
	}
	if err := s.resolve(ctx, tx, idle); err != nil {
		return nil, err
	}
	maps.DeleteFunc(idle, func(_ string, stored storedRecord) bool { return stored.err != nil })
	return idle, s.eachEntry(ctx, tx, "AND state = ?", []any{pending}, func(e entry) { delete(idle, e.Account) })
}

// caughtUp reports whether an idle replica and its row already equal the released account.
func (s *store) caughtUp(ctx context.Context, tx *sql.Tx, local record, m movedAccount, unseen map[barrier.BranchKey]bool) (bool, error) {
	local.Revision = m.Record.Revision
	local.Folded = m.Record.Folded
	local.Folds = m.Record.Folds
	if local != m.Record || slices.ContainsFunc(m.Entries, func(e entry) bool { return e.State != posted || unseen[e.key()] }) {
		return false, nil
	}
	row, err := s.readRow(ctx, tx, m.ID, local.Current)
	return row == local.Current, err
}

// slotEntries maps each of a slot's accounts to the pending and posted entries behind the barrier rows.
func (s *store) slotEntries(ctx context.Context, tx *sql.Tx, slot int, rows []barrier.Row) (map[string][]entry, error) {
	ids, err := selectIDs(ctx, tx, s.dialect.Q("SELECT id FROM lockstep_account WHERE "+s.ownRows()+" AND slot = ?"), s.name, slot)
	if err != nil {
		return nil, err
	}
	byAccount := map[string][]entry{}
	for _, id := range ids {
		byAccount[id] = nil
	}
	keys := map[barrier.BranchKey]bool{}
	for _, r := range rows {
		keys[barrier.BranchKey{Gid: r.Gid, Branch: r.BranchID}] = true
	}
	found, err := s.entries(ctx, tx, slices.Collect(maps.Keys(keys)))
	if err != nil {
		return nil, err
	}
	for k := range keys {
		switch e := found[k]; {
		case e.damaged:
			return nil, fmt.Errorf("the entry of branch %s of %s %w", e.Branch, e.Gid, errDamaged)
		case e.folded:
		case e.State == pending, e.State == posted:
			byAccount[e.Account] = append(byAccount[e.Account], e.forCopy())
		}
	}
	return byAccount, nil
}

// Give implements branch.Movable.
func (s *store) Give(ctx context.Context, tx *sql.Tx, slot int, data json.RawMessage, _, fresh []barrier.Row) error {
	return s.give(ctx, tx, &adoptable{slots: []int{slot}}, slot, data, fresh)
}

func decodeSnapshot(slot int, data json.RawMessage) (in snapshot, _ error) {
	if err := format.Replicated.CheckJSON(fmt.Sprintf("snapshot of slot %d", slot), data); err != nil {
		return in, fmt.Errorf("%w: %w", barrier.ErrInvalid, err)
	}
	if err := json.Unmarshal(data, &in); err != nil {
		return in, fmt.Errorf("%w: snapshot of slot %d: %w", barrier.ErrInvalid, slot, err)
	}
	if in.Accounts == nil {
		return in, fmt.Errorf("%w: the snapshot of slot %d comes from a different kind of participant", barrier.ErrInvalid, slot)
	}
	return in, nil
}

func (s *store) give(ctx context.Context, tx *sql.Tx, receipts *adoptable, slot int, data json.RawMessage, fresh []barrier.Row) error {
	in, err := decodeSnapshot(slot, data)
	if err != nil {
		return err
	}
	unseen := map[barrier.BranchKey]bool{}
	for _, r := range fresh {
		if r.Op == barrier.OpConfirm {
			unseen[barrier.BranchKey{Gid: r.Gid, Branch: r.BranchID}] = true
		}
	}
	var idle map[string]storedRecord
	if in.Released != 0 {
		err = s.requireReceipt(ctx, tx, receipts, slot, in.Released)
	} else {
		idle, err = s.idleRecords(ctx, tx, slot)
	}
	if err != nil {
		return err
	}
	for _, m := range in.Accounts {
		if done, err := s.caughtUp(ctx, tx, idle[m.ID].record, m, unseen); err != nil {
			return err
		} else if done {
			continue
		}
		switch err = s.receiveRecord(ctx, tx, m.ID, &m.Record); {
		case err == nil:
			err = s.update(ctx, tx, m.ID, func(a *account) error { return a.adopt(ctx, m, unseen, &in) })
		case in.Released != 0 && (unusable(err) || errors.Is(err, errUnknownField)):
			// A full snapshot must fail instead. Its confirm rows are already written, so the skipped postings would pass for repeats.
			err = s.blockWithHolds(ctx, tx, m, err)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// adopt catches up with the previous home, recreates its holds, and takes over its state.
func (a *account) adopt(ctx context.Context, m movedAccount, unseen map[barrier.BranchKey]bool, in *snapshot) error {
	source := a.store.detached(a.tx, a.id, m.Record)
	var news []entry
	var keys []barrier.BranchKey
	for _, e := range m.Entries {
		if e.State != posted || unseen[e.key()] {
			news = append(news, e)
			keys = append(keys, e.key())
		}
	}
	// The lost entries of a replica are older than the postings that it still lacks. Restoring them first proves that those are new.
	slices.SortFunc(news, func(x, y entry) int { return cmp.Or(cmp.Compare(x.label(), y.label()), compareKeys(x.key(), y.key())) })
	var err error
	if a.entries, err = a.store.entries(ctx, a.tx, keys); err != nil {
		return fmt.Errorf("read the entries of account %q: %w", a.id, err)
	}
	if a.outcomes, err = a.store.outcomesOf(ctx, a.tx, keys); err != nil {
		return err
	}
	if err := a.dropFalseOutcomes(ctx, news); err != nil {
		return err
	}
	if err := a.readCopyLosses(ctx, news); err != nil {
		return err
	}
	for _, e := range news {
		ended, err := a.receiveCopy(ctx, e)
		if err == nil && e.State == pending && ended != absent { // The hold ended here after the release.
			err = source.transition(e, pending, ended)
		}
		if err != nil {
			return err
		}
	}
	a.RiskEpoch, a.RiskUsed = source.RiskEpoch, source.RiskUsed
	if in.Released != 0 && a.Postings > source.Postings { // The catch-up has compared a later state than the release's.
		return nil
	}
	err = a.follow(ctx, source.record, in.Fields)
	if _, differs := errors.AsType[postingsDiffer](err); differs || errors.Is(err, errUnknownField) {
		return a.store.barrier.Isolate(ctx, a.tx, a.id, func() error { return err })
	}
	return err
}
