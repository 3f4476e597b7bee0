package replicated

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/participants/internal/bulk"
	"github.com/lockstep-tx/lockstep/participants/internal/outcome"
	"github.com/lockstep-tx/lockstep/region/sqlrows"
)

// The states of an entry, as the drift protocol names them.
const (
	absent  = ""
	pending = "pending"
	posted  = "posted"
	voided  = "voided"
)

// entry is a row of lockstep_entry: one branch of one transaction.
type entry struct {
	Gid    string `json:"gid"`
	Branch string `json:"branch"`
	branch.Held
	Handler string `json:"handler"`
	Payload string `json:"payload"`
	State   string `json:"state"`
	// RiskEpoch identifies the at-risk cap that this debit counts against, if any.
	RiskEpoch int64 `json:"risk_epoch,omitempty"`
	// ByClient marks a hold whose try a client has sent. Its transaction may not have registered it.
	ByClient bool `json:"by_client,omitempty"`
	// BegunBy is at least the label of the entry's transaction. It is not stored, and is 0 if an older release has sent the entry.
	BegunBy int64 `json:"begun_by,omitempty"`

	changedMillis int64
	// hold is the mark of a pending entry in format 4.
	hold outcome.Hold
	// damaged means that the row does not match its checksum. Such a row never moves money.
	damaged bool
	// badChecksum is the stored checksum of a damaged row.
	badChecksum int64
	// folded means that the row was compacted. Only its key and State are known.
	folded bool
}

func (e entry) key() barrier.BranchKey { return barrier.BranchKey{Gid: e.Gid, Branch: e.Branch} }

func compareKeys(x, y barrier.BranchKey) int {
	return cmp.Or(cmp.Compare(x.Gid, y.Gid), cmp.Compare(x.Branch, y.Branch))
}

func gidsOf(keys []barrier.BranchKey) []string {
	gids := make([]string, len(keys))
	for i, k := range keys {
		gids[i] = k.Gid
	}
	slices.Sort(gids)
	return slices.Compact(gids)
}

func keysOf(entries []entry) []barrier.BranchKey {
	keys := make([]barrier.BranchKey, len(entries))
	for i, e := range entries {
		keys[i] = e.key()
	}
	return keys
}

// accountsOf returns the entries' accounts, sorted and distinct.
func accountsOf(entries []entry) []string {
	ids := make([]string, len(entries))
	for i, e := range entries {
		ids[i] = e.Account
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

// fingerprint is the same in every region and state. A sum of fingerprints identifies a set of entries.
func (e entry) fingerprint() int64 {
	return digest(e.Gid, e.Branch, e.Account, e.Amount, e.Currency, e.Debit, e.Handler)
}

func (e entry) checksum() int64 {
	return digest(e.fingerprint(), string(e.hold)+e.Payload, e.State, e.storedRisk(), e.changedMillis)
}

// storedRisk returns the column risk_epoch. Its sign has ByClient, because an older release ignores an epoch that no cap has.
func (e entry) storedRisk() int64 {
	if e.ByClient {
		return ^e.RiskEpoch
	}
	return e.RiskEpoch
}

const entryColumns = "gid, branch_id, account, amount, currency, debit, handler, payload, state, risk_epoch, changed_ms, checksum"

// selectEntries is completed by further conditions.
func (s *store) selectEntries() string {
	return "SELECT " + entryColumns + " FROM lockstep_entry WHERE " + s.ownRows() + " "
}

// accountState is the condition on the column state, for a query that also names the account.
//
// Without statistics, PostgreSQL rates the index by state as highly as that by account, and may then read every posting for each
// account. The expression rules that out. Holds are few, and need the column to skip a large account's history.
func (s *store) accountState(state string) string {
	if state == posted && s.dialect.Dialect == barrier.PostgreSQL {
		return "substr(state, 1) = ?"
	}
	return "state = ?"
}

func (s *store) eachEntry(ctx context.Context, q querier, clause string, args []any, visit func(entry)) error {
	return sqlrows.Each(ctx, q, s.dialect.Q(s.selectEntries()+clause), append([]any{s.name}, args...), scanEntries(visit))
}

func scanEntries(visit func(entry)) func(*sql.Rows) error {
	return func(rows *sql.Rows) error {
		var e entry
		var checksum int64
		if err := rows.Scan(&e.Gid, &e.Branch, &e.Account, &e.Amount, &e.Currency, &e.Debit, &e.Handler, &e.Payload, &e.State,
			&e.RiskEpoch, &e.changedMillis, &checksum); err != nil {
			return err
		}
		if e.ByClient = e.RiskEpoch < 0; e.ByClient {
			e.RiskEpoch = ^e.RiskEpoch
		}
		e.hold, e.Payload = outcome.CutHold(e.Payload)
		e.expandPayload()
		if e.damaged = checksum != e.checksum(); e.damaged {
			e.badChecksum = checksum
		}
		visit(e)
		return nil
	}
}

// entry returns an absent entry if there is no row. lock is "" or s.forUpdate().
func (s *store) entry(ctx context.Context, tx *sql.Tx, k barrier.BranchKey, lock string) (found entry, err error) {
	err = s.eachEntry(ctx, tx, "AND gid = ? AND branch_id = ?"+lock, []any{k.Gid, k.Branch}, func(e entry) { found = e })
	return found, err
}

// entries returns the entries of the keys' transactions, including folded ones.
func (s *store) entries(ctx context.Context, q querier, keys []barrier.BranchKey) (map[barrier.BranchKey]entry, error) {
	found := map[barrier.BranchKey]entry{}
	if err := s.readEntries(ctx, q, keys, func(e entry) { found[e.key()] = e }); err != nil {
		return nil, err
	}
	return found, s.addOutcomes(ctx, q, keys, found)
}

// readEntries visits the rows of the keys' transactions.
func (s *store) readEntries(ctx context.Context, q querier, keys []barrier.BranchKey, visit func(entry)) error {
	return bulk.Select(ctx, q, s.entryTable, s.selectEntries()+"AND gid "+bulk.Keys, []any{s.name}, gidsOf(keys), scanEntries(visit))
}

// putEntry replaces e with an entry in the given state, or deletes it if that state is absent. writeEntries stores the change.
func (b *batch) putEntry(e entry, state string) {
	if _, again := b.unwritten[e.key()]; !again {
		b.unwritten[e.key()] = e.State != absent || e.damaged
	}
	if b.nowMillis == 0 {
		b.nowMillis = time.Now().UnixMilli()
	}
	if e.hold != outcome.Unmarked && state != pending {
		b.endedHolds[e.key()] = e
		e.hold = outcome.Unmarked
	}
	e.State = state
	e.ByClient = e.ByClient && state == pending
	if state == posted {
		e.changedMillis = max(b.nowMillis, e.label())
	} else {
		e.changedMillis = b.nowMillis
	}
	e.BegunBy = 0
	e.damaged, e.badChecksum = false, 0
	b.entries[e.key()] = e
}

func (b *batch) writeEntries(ctx context.Context) error {
	var added, replaced [][]any
	var written []entry
	for _, k := range slices.SortedFunc(maps.Keys(b.unwritten), compareKeys) {
		e := b.entries[k]
		written = append(written, e)
		row := []any{b.store.name, e.Gid, e.Branch, e.Account, e.Amount, e.Currency, e.Debit, e.Handler, string(e.hold) + b.store.storedPayload(e), e.State, e.storedRisk(), e.changedMillis, e.checksum()}
		switch {
		case e.State == absent:
			if err := b.store.deleteEntry(ctx, b.tx, k); err != nil {
				return err
			}
		case b.unwritten[k]:
			replaced = append(replaced, row)
		default:
			added = append(added, row)
		}
	}
	clear(b.unwritten)
	if err := b.store.entryTable.Insert(ctx, b.tx, added); err != nil {
		return err
	}
	if err := b.store.entryTable.Upsert(ctx, b.tx, replaced); err != nil {
		return err
	}
	return b.reportPosted(ctx, written)
}

func (s *store) deleteEntry(ctx context.Context, tx *sql.Tx, k barrier.BranchKey) error {
	_, err := tx.ExecContext(ctx, s.dialect.Q("DELETE FROM lockstep_entry WHERE "+s.ownRows()+" AND gid = ? AND branch_id = ?"), s.name, k.Gid, k.Branch)
	if err != nil {
		return fmt.Errorf("delete the entry of branch %s of %s: %w", k.Branch, k.Gid, err)
	}
	return nil
}
