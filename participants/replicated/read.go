package replicated

import (
	"cmp"
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/sqlconn"
	"github.com/lockstep-tx/lockstep/region/storecheck"
)

// Read returns an account's verified state in this region, including its holds, and whether this region is its home.
// A replica may lag behind its home. If the account is not open, Read returns sql.ErrNoRows, or the zero state under OpenOnUse.
// It returns barrier.ErrUntrusted if the database is empty, foreign or outdated, and reports no home until a coordinator has checked that.
// Under --survive region, an isolated region still reports its former homes. For a final answer, read through the coordinator.
func (a *Accounts[S]) Read(ctx context.Context, id string) (state S, home bool, err error) {
	found, err := a.ReadAll(ctx, []string{id})
	if err != nil {
		return state, false, err
	}
	return found[id].State, found[id].Home, found[id].Err
}

// Reading is what Read returns for one account.
type Reading[S any] struct {
	State S
	Home  bool
	Err   error
}

// ReadAll is Read for many accounts, by id. It reads them from one snapshot with a fixed number of statements.
func (a *Accounts[S]) ReadAll(ctx context.Context, ids []string) (map[string]Reading[S], error) {
	texts, err := a.store.readAll(ctx, ids, false)
	if err != nil {
		return nil, err
	}
	found := make(map[string]Reading[S], len(texts))
	for id, text := range texts {
		r := Reading[S]{Home: text.Home, Err: text.Err}
		if text.State != "" {
			r.State, r.Err = decode[S](text.State)
		}
		found[id] = r
	}
	return found, nil
}

// ReadHomes lets package branch serve the coordinator's Read.
func (s *store) ReadHomes(ctx context.Context, ids []string, listsHolds bool) (map[string]protocol.Reading, error) {
	texts, err := s.readAll(ctx, ids, listsHolds)
	if err != nil {
		return nil, err
	}
	readings := make(map[string]protocol.Reading, len(texts))
	for id, text := range texts {
		switch {
		case !text.Home:
		case text.Err != nil && !errors.Is(text.Err, sql.ErrNoRows):
			return nil, text.Err
		default:
			readings[id] = protocol.Reading{Account: id, State: json.RawMessage(cmp.Or(text.State, s.initial, "null")), Holds: text.holds}
		}
	}
	if s.projection == nil {
		return readings, nil
	}
	answers, err := s.projection.Answer(ctx, ids)
	for id, answer := range answers {
		readings[id] = protocol.Reading{Account: id, State: answer}
	}
	return readings, err
}

// HidesDamagedAccounts tells package branch that readAll obeys those blocks.
func (*store) HidesDamagedAccounts() {}

// unreadable marks the accounts whose blocks keep this region from answering as their home.
// Any block counts for a reader that must see every commit, because the account may lack one that no hold stands for.
func (s *store) unreadable(ctx context.Context, tx *sql.Tx, ids []string, needsEveryCommit bool) (map[string]bool, error) {
	find := s.barrier.AreDamaged
	if s.requireComplete || needsEveryCommit {
		find = s.barrier.AreBlocked
	}
	blocked, err := find(ctx, tx, ids)
	if err != nil {
		return nil, fmt.Errorf("read the blocks of %d accounts: %w", len(ids), err)
	}
	return blocked, nil
}

// storedReading is a Reading with an encoded state.
type storedReading struct {
	Reading[string]
	holds []protocol.BranchKey
}

// readAll is Accounts.ReadAll with encoded states. The state of an account without a record is empty.
func (s *store) readAll(ctx context.Context, ids []string, listsHolds bool) (_ map[string]storedReading, err error) {
	checkStore, err := s.barrier.GuardReads(ctx)
	if err != nil {
		return nil, err
	}
	tx, err := s.dialect.BeginRead(sqlconn.Queued(ctx), s.barrier.DB())
	if err != nil {
		return nil, fmt.Errorf("begin to read %d accounts: %w", len(ids), err)
	}
	defer func() { err = errors.Join(err, tx.Rollback()) }()
	slots := make([]int, len(ids))
	for i, id := range ids {
		slots[i] = barrier.SlotOf(id)
	}
	probablyNew := s.probablyNew(ids)
	ctx, err = s.readAhead(ctx, func(ctx context.Context) error {
		return errors.Join(checkStore(ctx, tx), errorOf(s.barrier.AreHome(ctx, tx, slots)), errorOf(s.readRecords(ctx, tx, ids, "")),
			errorOf(s.haveEntries(ctx, tx, probablyNew)))
	})
	if err != nil {
		return nil, err
	}
	err = checkStore(ctx, tx)
	problem, _ := errors.AsType[*storecheck.Problem](err)
	unconfirmed := problem != nil && problem.Cause == storecheck.Unconfirmed
	if err != nil && !unconfirmed {
		return nil, err
	}
	homes, err := s.barrier.AreHome(ctx, tx, slots)
	if err != nil {
		return nil, err
	}
	incomplete, err := s.unreadable(ctx, tx, ids, listsHolds)
	if err != nil {
		return nil, err
	}
	records, err := s.readRecords(ctx, tx, ids, "")
	if err != nil {
		return nil, err
	}
	if err := s.resolve(ctx, tx, records); err != nil {
		return nil, err
	}
	var unopened []string
	for id, stored := range records {
		if s.initial != "" && errors.Is(stored.err, errNotOpen) {
			unopened = append(unopened, id)
		}
	}
	used, err := s.haveEntries(ctx, tx, announcedOr(probablyNew, unopened))
	if err != nil {
		return nil, err
	}

	found := make(map[string]storedReading, len(records))
	for id, stored := range records {
		r := Reading[string]{Home: homes[barrier.SlotOf(id)] && !incomplete[id] && !unconfirmed}
		switch {
		case stored.err == nil:
			r.State = stored.Current
		case !errors.Is(stored.err, errNotOpen):
			r.Err = stored.err
		case s.initial == "":
			r.Err = fmt.Errorf("%w: %w", stored.err, sql.ErrNoRows)
		case used[id]: // A deleted record is not an unused account.
			r.Err = s.detached(tx, id, record{}).requireUnused(ctx)
		}
		var holds []protocol.BranchKey
		if listsHolds && stored.err == nil && stored.Pending != 0 {
			if holds, err = s.holdsOf(ctx, tx, id); err != nil {
				return nil, err
			}
		}
		found[id] = storedReading{r, holds}
	}
	return found, nil
}

// Posted reports which of some branches this region has confirmed or applied, including compacted ones.
// Only replication brings a branch to a second region, so one that two regions report survives the loss of either.
func (a *Accounts[S]) Posted(ctx context.Context, branches []barrier.BranchKey) (map[barrier.BranchKey]bool, error) {
	if err := a.store.barrier.CheckStore(ctx); err != nil {
		return nil, err
	}
	entries, err := a.store.entries(ctx, barrier.Reading(a.store.barrier.DB()), branches)
	if err != nil {
		return nil, fmt.Errorf("read the entries of %d branches: %w", len(branches), err)
	}
	found := make(map[barrier.BranchKey]bool, len(branches))
	for _, k := range branches {
		found[k] = entries[k].State == posted && !entries[k].damaged
	}
	return found, nil
}

// Payload returns the JSON of the payload with which this region has tried or posted a branch, or nil. It omits compacted ones.
func (a *Accounts[S]) Payload(ctx context.Context, k barrier.BranchKey) (payload json.RawMessage, _ error) {
	s := a.store
	if err := s.eachEntry(ctx, barrier.Reading(s.barrier.DB()), "AND gid = ? AND branch_id = ?", []any{k.Gid, k.Branch}, func(e entry) {
		if (e.State == pending || e.State == posted) && !e.damaged {
			payload = json.RawMessage(e.Payload)
		}
	}); err != nil {
		return nil, fmt.Errorf("read the entry of branch %s of %s: %w", k.Branch, k.Gid, err)
	}
	return payload, nil
}

// Postings returns the branches with one of some names that this region has posted to an account. It omits compacted ones.
func (a *Accounts[S]) Postings(ctx context.Context, id, name string, others ...string) (found []barrier.BranchKey, _ error) {
	s := a.store
	if err := s.barrier.CheckStore(ctx); err != nil {
		return nil, err
	}
	args := []any{id, posted, name}
	for _, other := range others {
		args = append(args, other)
	}
	clause := "AND account = ? AND " + s.accountState(posted) + " AND handler IN (?" + strings.Repeat(", ?", len(others)) + ")"
	if err := s.eachEntry(ctx, barrier.Reading(s.barrier.DB()), clause, args, func(e entry) { found = append(found, e.key()) }); err != nil {
		return nil, fmt.Errorf("read the postings of account %q: %w", id, err)
	}
	return found, nil
}

// PostingsOf returns the branches of a transaction that this region has posted. It omits compacted ones.
func (a *Accounts[S]) PostingsOf(ctx context.Context, gid string) (found []Posting, _ error) {
	s := a.store
	if err := s.barrier.CheckStore(ctx); err != nil {
		return nil, err
	}
	if err := s.eachEntry(ctx, barrier.Reading(s.barrier.DB()), "AND gid = ?", []any{gid}, func(e entry) {
		if e.State == posted && !e.damaged {
			found = append(found, e.posting())
		}
	}); err != nil {
		return nil, fmt.Errorf("read the postings of transaction %q: %w", gid, err)
	}
	return found, nil
}

func (e entry) posting() Posting { return Posting{BranchKey: e.key(), Held: e.Held, Name: e.Handler} }
