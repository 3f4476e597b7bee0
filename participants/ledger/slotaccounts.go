package ledger

import (
	"context"
	"database/sql"
	"maps"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/lifecycle"
	"github.com/lockstep-tx/lockstep/region/sqlrows"
)

// This file reads the accounts of a handover in bulk. Their payments wait meanwhile.

const accountsPerQuery = 1000

// accountsOf lists the accounts of a slot that move.
func (s Slots) accountsOf(ctx context.Context, q Querier, slot int) (ids []string, err error) {
	indexed, err := hasSlotIndex(ctx, q, s.names)
	if err != nil {
		return nil, err
	}
	query, args := "SELECT id FROM {p}account WHERE shard = 0 AND overdraft = 'none' AND mode <> 'clearing'", []any(nil)
	if indexed {
		query, args = query+" AND {p}slot_of(id) = ?", []any{slot}
	}
	err = sqlrows.Each(ctx, q, s.q(query), args, func(rows *sql.Rows) error {
		var id string
		err := rows.Scan(&id)
		if err == nil && barrier.SlotOf(id) == slot {
			ids = append(ids, id)
		}
		return err
	})
	slices.Sort(ids)
	return ids, err
}

// oneOf returns the SQL and arguments that compare a column with a non-empty list.
func (s Slots) oneOf(ids []string) (string, []any) {
	if s.dialect == barrier.PostgreSQL { // One array is much cheaper to plan than thousands of parameters.
		return " = ANY (?)", []any{ids}
	}
	args := make([]any, len(ids))
	for i, id := range ids {
		args[i] = id
	}
	return " IN (?" + strings.Repeat(", ?", len(ids)-1) + ")", args
}

// accountState is an account as counters reads it. mixed means that its rows disagree about its state.
type accountState struct {
	movedAccount
	mixed bool
}

// countersOf is counters for many accounts. It leaves out those that do not exist.
func (s Slots) countersOf(ctx context.Context, q Querier, ids []string) (map[string]*accountState, error) {
	found := make(map[string]*accountState, len(ids))
	for some := range slices.Chunk(ids, accountsPerQuery) {
		in, args := s.oneOf(some)
		err := sqlrows.Each(ctx, q, s.q(`SELECT id, shard, currency, mode, shards, overdraft = 'any', coalesce(max_credit, 0), coalesce(max_debit, 0), state, global_only <> 0,
			debits_pending, debits_posted, credits_pending, credits_posted FROM {p}account WHERE id`+in+" ORDER BY id, shard"), args, func(rows *sql.Rows) error {
			var row accountState
			var shard int
			err := rows.Scan(&row.ID, &shard, &row.Currency, &row.Mode, &row.Shards, &row.Overdraft, &row.MaxCredit, &row.MaxDebit, &row.State, &row.GlobalOnly,
				&row.DebitsPending, &row.DebitsPosted, &row.CreditsPending, &row.CreditsPosted)
			if a := found[row.ID]; a != nil {
				a.add(row.DebitsPending, row.DebitsPosted, row.CreditsPending, row.CreditsPosted)
				a.mixed = a.mixed || a.State != row.State
			} else if shard == 0 {
				found[row.ID] = &row
			}
			return err
		})
		if err == nil {
			err = s.addInsertOnly(ctx, q, some, found)
		}
		if err != nil {
			return nil, err
		}
	}
	return found, nil
}

func (a *movedAccount) add(debitsPending, debitsPosted, creditsPending, creditsPosted int64) {
	a.DebitsPending, a.DebitsPosted = a.DebitsPending+debitsPending, a.DebitsPosted+debitsPosted
	a.CreditsPending, a.CreditsPosted = a.CreditsPending+creditsPending, a.CreditsPosted+creditsPosted
}

// addInsertOnly adds the holds and buffered postings that are in no account row, as Balance does.
func (s Slots) addInsertOnly(ctx context.Context, q Querier, ids []string, accounts map[string]*accountState) error {
	debit, hotDebit, credit, hotCredit := "debit", "debit_shard = -1 AND state = 'pending' AND debit", "credit", "credit_shard = -1 AND state = 'pending' AND credit"
	if s.dialect == barrier.MySQL {
		debit, hotDebit, credit, hotCredit = "hot_debit", "hot_debit", "hot_credit", "hot_credit"
	}
	owners := map[string][]*accountState{}
	for _, id := range ids {
		if a := accounts[id]; a != nil {
			owners[id], owners[id+clearingSuffix] = append(owners[id], a), append(owners[id+clearingSuffix], a)
		}
	}
	if len(owners) == 0 {
		return nil
	}
	in, args := s.oneOf(slices.Collect(maps.Keys(owners)))
	in += " GROUP BY 1"
	return sqlrows.Each(ctx, q, s.q("SELECT "+debit+", sum(amount), 0, 0, 0 FROM {p}transfer WHERE "+hotDebit+in+
		" UNION ALL SELECT "+credit+", 0, 0, sum(amount), 0 FROM {p}transfer WHERE "+hotCredit+in+
		" UNION ALL SELECT account, 0, sum(debit), 0, sum(credit) FROM {p}buffer WHERE account"+in), slices.Concat(args, args, args), func(rows *sql.Rows) error {
		var row movedAccount
		err := rows.Scan(&row.ID, &row.DebitsPending, &row.DebitsPosted, &row.CreditsPending, &row.CreditsPosted)
		for _, a := range owners[row.ID] {
			a.add(row.DebitsPending, row.DebitsPosted, row.CreditsPending, row.CreditsPosted)
		}
		return err
	})
}

// walletState is what storedWallet and recordedWallet return for an account.
type walletState struct {
	*accountState
	stored, recorded wallet
	revision         int64
}

// walletsOf leaves out the accounts that do not exist.
func (s Slots) walletsOf(ctx context.Context, tx *sql.Tx, ids []string) (map[string]*walletState, error) {
	accounts, err := s.countersOf(ctx, tx, ids)
	if err != nil {
		return nil, err
	}
	wallets := make(map[string]*walletState, len(accounts))
	for id, a := range accounts {
		wallets[id] = &walletState{accountState: a, stored: wallet{Account: a.Account}, recorded: wallet{Account: a.Account}}
	}
	for some := range slices.Chunk(ids, accountsPerQuery) {
		deposits := make([]string, len(some))
		for i, id := range some {
			deposits[i] = depositPrefix + id
		}
		in, args := s.oneOf(deposits)
		err := sqlrows.Each(ctx, tx, s.q("SELECT id, amount FROM {p}transfer WHERE id"+in), args, func(rows *sql.Rows) error {
			var id string
			var amount int64
			err := rows.Scan(&id, &amount)
			if w := wallets[strings.TrimPrefix(id, depositPrefix)]; w != nil {
				w.stored.Deposit += amount
				w.recorded = w.stored
			}
			return err
		})
		var records []lifecycle.Record
		if err == nil {
			records, err = s.definitions.Many(ctx, tx, some)
		}
		for _, r := range records {
			if w := wallets[r.Account]; w != nil && !r.Damaged && r.Revision != 0 && err == nil {
				w.revision = r.Revision
				w.recorded, err = parseWallet(r.Definition)
			}
		}
		if err != nil {
			return nil, err
		}
	}
	return wallets, nil
}

// hasDefinition reports whether adoptDefinition would change nothing.
func (w *walletState) hasDefinition(d *lifecycle.Definition) bool {
	return w != nil && d != nil && !w.mixed && w.stored == w.recorded && w.revision >= d.Revision && w.stored.at(d.Revision) == *d
}

// differsFrom compares what two accounts are worth and hold. A repair that was taken back raises both sides, and is no difference.
func (a movedAccount) differsFrom(b movedAccount) bool {
	return a.DebitsPending != b.DebitsPending || a.CreditsPending != b.CreditsPending || a.CreditsPosted-a.DebitsPosted != b.CreditsPosted-b.DebitsPosted
}
