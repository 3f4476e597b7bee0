package replicated

import (
	"context"
	"database/sql"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/branch"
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

	changedMillis int64
	// damaged means that the row does not match its checksum. Such a row never moves money.
	damaged bool
}

func (e entry) key() barrier.BranchKey { return barrier.BranchKey{Gid: e.Gid, Branch: e.Branch} }

// fingerprint is the same in every region and state. A sum of fingerprints identifies a set of entries.
func (e entry) fingerprint() int64 {
	return digest(e.Gid, e.Branch, e.Account, e.Amount, e.Currency, e.Debit, e.Handler)
}

func (e entry) checksum() int64 {
	return digest(e.fingerprint(), e.Payload, e.State, e.RiskEpoch, e.changedMillis)
}

const entryColumns = "gid, branch_id, account, amount, currency, debit, handler, payload, state, risk_epoch, changed_ms, checksum"

func (s *store) eachEntry(ctx context.Context, q querier, clause string, args []any, visit func(entry)) error {
	query := s.dialect.Q("SELECT " + entryColumns + " FROM lockstep_entry WHERE participant = ? " + clause)
	return eachRow(ctx, q, query, append([]any{s.name}, args...), func(rows *sql.Rows) error {
		var e entry
		var checksum int64
		if err := rows.Scan(&e.Gid, &e.Branch, &e.Account, &e.Amount, &e.Currency, &e.Debit, &e.Handler, &e.Payload, &e.State,
			&e.RiskEpoch, &e.changedMillis, &checksum); err != nil {
			return err
		}
		e.damaged = checksum != e.checksum()
		visit(e)
		return nil
	})
}

// entry returns an absent entry if there is no row. lock is "" or s.forUpdate().
func (s *store) entry(ctx context.Context, tx *sql.Tx, k barrier.BranchKey, lock string) (found entry, err error) {
	err = s.eachEntry(ctx, tx, "AND gid = ? AND branch_id = ?"+lock, []any{k.Gid, k.Branch}, func(e entry) { found = e })
	return found, err
}

// entries returns the entries of the keys' transactions.
func (s *store) entries(ctx context.Context, q querier, keys []barrier.BranchKey) (map[barrier.BranchKey]entry, error) {
	const keysPerQuery = 50
	found := map[barrier.BranchKey]entry{}
	for chunk := range slices.Chunk(keys, keysPerQuery) {
		var gids []any
		for _, k := range chunk {
			gids = append(gids, k.Gid)
		}
		if err := s.eachEntry(ctx, q, "AND gid IN (?"+strings.Repeat(", ?", len(gids)-1)+")", gids, func(e entry) { found[e.key()] = e }); err != nil {
			return nil, err
		}
	}
	return found, nil
}

// putEntry replaces e's row with one in the given state, or deletes it if that state is absent.
func (s *store) putEntry(ctx context.Context, tx *sql.Tx, e entry, state string) error {
	if e.State != absent || e.damaged {
		_, err := tx.ExecContext(ctx, s.dialect.Q("DELETE FROM lockstep_entry WHERE participant = ? AND gid = ? AND branch_id = ?"), s.name, e.Gid, e.Branch)
		if err != nil || state == absent {
			return err
		}
	}
	e.State, e.changedMillis = state, time.Now().UnixMilli()
	_, err := tx.ExecContext(ctx, s.dialect.Q("INSERT INTO lockstep_entry (participant, "+entryColumns+") VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)"),
		s.name, e.Gid, e.Branch, e.Account, e.Amount, e.Currency, e.Debit, e.Handler, e.Payload, e.State, e.RiskEpoch, e.changedMillis, e.checksum())
	return err
}
