package ledger

import (
	"context"
	"crypto/sha256"
	"database/sql"
	"fmt"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/lifecycle"
	"github.com/lockstep-tx/lockstep/participants/money"
	"github.com/lockstep-tx/lockstep/region/rowdiff"
	"github.com/lockstep-tx/lockstep/region/sqlrows"
)

// accountDigest summarizes an account for comparison with other regions.
type accountDigest struct {
	// Definition is a digest of the recorded definition, or of the rows if Revision is 0.
	Definition string `json:"definition"`
	Revision   int64  `json:"revision,omitempty"`
	Pending    bool   `json:"pending,omitempty"`
	// Local accounts, such as the house's, are not compared between regions.
	Local bool `json:"local,omitempty"`
	// Problem is an inconsistency within this region. Rewritable means that this region knows the right definition.
	Problem    string `json:"problem,omitempty"`
	Rewritable bool   `json:"rewritable,omitempty"`
	// Balance sums the posted transfers. Old omits recent branches, which may not have reached every region.
	Balance int64 `json:"balance"`
	Old     int64 `json:"old"`
	// Unsound means that the transfers are damaged or disagree with the counters.
	Unsound bool `json:"unsound,omitempty"`
	// Differences has the fields of Problem, if it is about single ones.
	Differences []rowdiff.Difference `json:"differences,omitempty"`

	stored, want     wallet
	rows             int
	counters, posted [2]int64 // debits and credits
	unheld           [2]int64 // pending debits and credits beyond the open holds
}

type accountDigests map[string]*accountDigest

func (all accountDigests) of(id string) *accountDigest {
	if all[id] == nil {
		all[id] = &accountDigest{}
	}
	return all[id]
}

// houseAccount returns the right definition of a house account. Its mode depends on the release that opened it.
func houseAccount(id string, stored Mode, rows int) (Account, bool) {
	currency := id[strings.LastIndex(id, ":")+1:]
	for _, a := range houseAccounts(currency) {
		if a.ID == id && money.CheckCurrency(currency) == nil {
			if rows == 1 && stored == Direct {
				a.Mode = Direct
			}
			return a, true
		}
	}
	return Account{}, false
}

// readAccounts compares each account's rows with each other and with its definition. It reads no payments.
func (s Slots) readAccounts(ctx context.Context, tx *sql.Tx) (accountDigests, error) {
	records, err := s.definitions.All(ctx, tx)
	if err != nil {
		return nil, err
	}
	return s.compareAccounts(ctx, tx, records, "", nil)
}

// compareAccounts is readAccounts for the accounts that a WHERE clause selects. records are their definitions.
func (s Slots) compareAccounts(ctx context.Context, tx *sql.Tx, records []lifecycle.Record, where string, args []any) (accountDigests, error) {
	all := accountDigests{}
	depositID := "'" + depositPrefix + "' || a.id"
	if s.dialect == barrier.MySQL {
		depositID = "concat('" + depositPrefix + "', a.id)"
	}
	err := sqlrows.Each(ctx, tx, s.q(`SELECT id, shard, currency, mode, shards, overdraft = 'any', coalesce(max_credit, 0), coalesce(max_debit, 0), state, global_only <> 0,
		debits_posted, credits_posted, debits_pending, credits_pending, (SELECT coalesce(sum(t.amount), 0) FROM {p}transfer t WHERE t.id = `+depositID+`) FROM {p}account a `+where+" ORDER BY id, shard"), args, func(rows *sql.Rows) error {
		var w wallet
		var shard int
		var debits, credits, heldDebits, heldCredits int64
		err := rows.Scan(&w.ID, &shard, &w.Currency, &w.Mode, &w.Shards, &w.Overdraft, &w.MaxCredit, &w.MaxDebit, &w.State, &w.GlobalOnly, &debits, &credits, &heldDebits, &heldCredits, &w.Deposit)
		d := all.of(w.ID)
		if d.rows == 0 {
			d.stored = w
		}
		if shard != d.rows || w != d.stored {
			d.Problem = "its rows in the account table contradict each other"
			if d.Differences = rowdiff.Values(fmt.Sprintf("account (shard %d)", shard), w, d.stored); shard != d.rows {
				d.Differences = append(d.Differences, rowdiff.Of("account.shard", shard, d.rows))
			}
		}
		d.rows++
		d.unheld = [2]int64{d.unheld[0] + heldDebits, d.unheld[1] + heldCredits}
		d.counters = [2]int64{d.counters[0] + debits, d.counters[1] + credits}
		return err
	})
	if err != nil {
		return nil, err
	}
	for _, r := range records {
		d := all.of(r.Account)
		if r.Damaged {
			d.Problem = "its row in the definition table fails its checksum"
			continue
		}
		if d.want, err = parseWallet(r.Definition); err != nil {
			return nil, err
		}
		d.Revision, d.Pending, d.Rewritable = r.Revision, r.Pending, true
	}
	for id, d := range all {
		d.compareDefinition(id)
	}
	return all, nil
}

func (d *accountDigest) compareDefinition(id string) {
	if house, ok := houseAccount(id, d.stored.Mode, d.rows); ok {
		d.want, d.Rewritable = wallet{Account: house}, true
	} else if !d.Rewritable {
		d.want = d.stored
	}
	d.Local = !d.want.isWallet()
	d.Definition = fmt.Sprintf("%.8x", sha256.Sum256([]byte(d.want.at(0).Body)))
	switch {
	case d.Problem != "":
	case d.rows == 0:
		d.Problem = "its row in the account table is missing"
		d.Differences = []rowdiff.Difference{rowdiff.Lost("account (row)")}
	case d.stored != d.want:
		d.Problem = fmt.Sprintf("it is stored as %s but defined as %s", d.stored.at(0).Body, d.want.at(0).Body)
		d.Differences = rowdiff.JSON("account", d.stored.at(0).Body, d.want.at(0).Body)
	case d.rows != d.stored.rows()+1:
		d.Problem = fmt.Sprintf("it has %d rows in the account table instead of %d", d.rows, d.stored.rows()+1)
		d.Differences = []rowdiff.Difference{rowdiff.Of("account (rows)", d.rows, d.stored.rows()+1)}
	}
}
