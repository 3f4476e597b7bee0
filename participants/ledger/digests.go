package ledger

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"

	"github.com/lockstep-tx/lockstep/region/sqlrows"
)

// This file summarizes the whole ledger, so that drift detection can compare it between regions.

// storedTransfer is a transfer with all its rows.
type storedTransfer struct {
	rows []transferRow
	// entriesDiffer means that the entries are not exactly those of the rows.
	entriesDiffer bool
}

// eachTransfer visits the transfers that match a condition on t.
func (s Slots) eachTransfer(ctx context.Context, tx *sql.Tx, where string, args []any, visit func(storedTransfer)) error {
	var t storedTransfer
	err := sqlrows.Each(ctx, tx, s.q(`SELECT id, leg, legs, kind, state, digest, gid, branch, of_id, debit, debit_shard, credit, credit_shard, amount, currency, total, refunded,
		coalesce(settled_us, 0), (SELECT coalesce(sum(CASE WHEN `+entrysLeg+` AND e.gid = t.gid AND e.branch = t.branch THEN 1 ELSE 3 END), 0)
			FROM {p}entry e WHERE e.transfer_id = t.id AND e.leg = t.leg)
		FROM {p}transfer t WHERE `+where+` ORDER BY id, leg`), args, func(rows *sql.Rows) error {
		var r transferRow
		var score int // 1 for each matching entry, 3 for any other
		err := rows.Scan(&r.ID, &r.Index, &r.Legs, &r.Kind, &r.State, &r.Digest, &r.Gid, &r.Branch, &r.Of, &r.Debit, &r.DebitShard, &r.Credit, &r.CreditShard,
			&r.Minor, &r.Currency, &r.Total, &r.Refunded, &r.Micros, &score)
		if len(t.rows) > 0 && t.rows[0].ID != r.ID {
			visit(t)
			t = storedTransfer{}
		}
		t.rows = append(t.rows, r)
		t.entriesDiffer = t.entriesDiffer || score != 2*oneIf(r.State == "posted" && r.Minor > 0)
		return err
	})
	if err == nil && len(t.rows) > 0 {
		visit(t)
	}
	return err
}

func (s Slots) readTransfer(ctx context.Context, tx *sql.Tx, id string) (found storedTransfer, err error) {
	err = s.eachTransfer(ctx, tx, "id = ?", []any{id}, func(t storedTransfer) { found = t })
	return found, err
}

func (t storedTransfer) legs() (legs []Leg) {
	for _, r := range t.rows {
		if r.Minor > 0 {
			legs = append(legs, Leg{strings.TrimSuffix(r.Debit, clearingSuffix), strings.TrimSuffix(r.Credit, clearingSuffix), r.Minor, r.Currency})
		}
	}
	return legs
}

// movement describes the part of a transfer that a branch's payload determines.
func (t storedTransfer) movement() string { return fmt.Sprint(t.rows[0].State, t.legs()) }

// recent reports whether the transfer belongs to a branch that was posted at or after a time.
func (t storedTransfer) recent(sinceMillis int64) bool {
	head := t.rows[0]
	return head.Gid != "" && head.Kind != kindTransfer && head.Micros/1000 >= sinceMillis
}

// rowsProblem checks the rows against each other and against the digest that was stored with them.
func (t storedTransfer) rowsProblem() string {
	head, total := t.rows[0], int64(0)
	if head.State == "voided" {
		return ""
	}
	mixed := false
	for i, r := range t.rows {
		if r.Index != i || r.State != head.State || r.Kind != head.Kind {
			return "its legs contradict each other"
		}
		total, mixed = total+r.Minor, mixed || r.Currency != head.Currency
	}
	switch request := (Transfer{Gid: head.Gid, Branch: head.Branch, RefundOf: head.Of, Legs: t.legs()}); {
	case head.Kind == kindCut && strings.HasPrefix(head.ID, cutPrefix), head.Kind == kindReversal && head.Minor == 0:
	case head.State == "pending" && head.Branch != "" && head.ID != HoldID(head.Gid, head.Branch):
		return "its id is not that of its branch, so a handover would leave it behind"
	case head.Legs != len(t.rows), head.Total != total && !mixed:
		return "its number of legs or its total is wrong"
	case head.Minor > 0 && request.digest(head.Kind) != head.Digest: // A gathered debit has other legs than its request.
		return "it does not match its digest"
	}
	return ""
}

func (t storedTransfer) intact() bool {
	return len(t.rows) > 0 && t.rows[0].State == "posted" && !t.entriesDiffer && t.rowsProblem() == ""
}

// damagedTransfer is a transfer that contradicts itself.
type damagedTransfer struct {
	ID      string `json:"id"`
	Account string `json:"account"`
	Problem string `json:"problem"`
	// Movement is set if the transfer's own rows are damaged, rather than only its entries.
	Movement string `json:"movement,omitempty"`
	Recent   bool   `json:"recent,omitempty"`
	// Orphaned means that it has entries but no posted leg, so its branch cannot simply be posted again.
	Orphaned bool `json:"orphaned,omitempty"`
}

// digests is the ledger's part of the answer to GET /lockstep/audit.
type digests struct {
	Accounts accountDigests    `json:"accounts"`
	Damaged  []damagedTransfer `json:"damaged,omitempty"`
	// Other describes the problems of auxiliary tables, by account or row id.
	Other map[string]string `json:"other,omitempty"`

	refunds map[string]int64
	since   int64
}

const maxDamagedListed = 1000

// Digests is for package branch. It summarizes every account from one snapshot. Branches posted since sinceMillis are recent.
func (s Slots) Digests(ctx context.Context, db *sql.DB, sinceMillis int64) (_ any, err error) {
	tx, err := Wallets(s).beginRead(ctx, db)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, tx.Rollback()) }()
	out := &digests{Other: map[string]string{}, refunds: map[string]int64{}, since: sinceMillis}
	if out.Accounts, err = s.readAccounts(ctx, tx); err != nil {
		return nil, err
	}
	if err := s.readSums(ctx, tx, out); err != nil {
		return nil, err
	}
	if err := s.eachTransfer(ctx, tx, "1 = 1", nil, out.add); err != nil {
		return nil, err
	}
	if err := s.checkAuxiliary(ctx, tx, out); err != nil {
		return nil, err
	}
	for id, d := range out.Accounts {
		d.compareDefinition(id)
		// A wallet's counters may be the only trace of a lost transfer, so Check judges those.
		if (d.counters != d.posted || d.unheld != [2]int64{}) && !d.Unsound && d.Problem == "" && d.Rewritable && strings.HasPrefix(id, housePrefix) && d.want.rows() > 0 {
			d.Problem = "its counters and buffer differ from its transfers"
		}
		d.Unsound = d.Unsound || d.counters != d.posted
		d.Balance = d.posted[1] - d.posted[0]
	}
	return out, nil
}

// readSums reads the buffered amounts of each account and the refunds of each payment.
func (s Slots) readSums(ctx context.Context, tx *sql.Tx, out *digests) error {
	var id string
	var debit, credit, day int64
	err := sqlrows.Each(ctx, tx, s.q("SELECT account, sum(debit), sum(credit), max(abs(day)) FROM {p}buffer GROUP BY account"), nil, func(rows *sql.Rows) error {
		err := rows.Scan(&id, &debit, &credit, &day)
		d := out.Accounts.of(id)
		d.counters = [2]int64{d.counters[0] + debit, d.counters[1] + credit}
		if d.want.Mode != clearing && (day != 0 || d.want.Mode != Buffered) {
			d.Problem = "it has buffered amounts that will never be posted"
		}
		return err
	})
	if err != nil {
		return err
	}
	return sqlrows.Each(ctx, tx, s.q("SELECT of_id, sum("+refundAmount+") FROM {p}transfer WHERE of_id <> '' AND state <> 'voided' GROUP BY of_id"), nil, func(rows *sql.Rows) error {
		err := rows.Scan(&id, &credit)
		out.refunds[id] = credit
		return err
	})
}

const refundAmount = "CASE WHEN kind = 'reversal' THEN amount WHEN leg = 0 THEN total ELSE 0 END"

func (out *digests) add(t storedTransfer) {
	head := t.rows[0]
	damage := damagedTransfer{ID: head.ID, Problem: t.rowsProblem(), Recent: t.recent(out.since), Orphaned: t.entriesDiffer && head.State != "posted"}
	if head.State == "voided" && !t.entriesDiffer {
		return
	}
	if head.Refunded != out.refunds[head.ID] {
		damage.Problem = "its refunded amount is not the sum of its refunds"
	}
	var touched []*accountDigest
	for _, r := range t.rows {
		for side, id := range []string{r.Debit, r.Credit} {
			if r.Minor == 0 {
				continue
			}
			d := out.Accounts.of(id)
			if touched = append(touched, d); !d.Local || damage.Account == "" {
				damage.Account = id
			}
			shard := []int{r.DebitShard, r.CreditShard}[side]
			if r.State == "pending" && shard >= 0 {
				d.unheld[side] -= r.Minor
			}
			if r.State == "pending" && d.Problem == "" && (shard > d.want.rows() || (shard == 0) != (d.want.rows() == 0)) {
				damage.Problem = "it names a shard that its account does not have"
			}
			if r.State == "posted" {
				d.posted[side] += r.Minor
				d.Old += r.Minor * int64((2*side-1)*oneIf(!damage.Recent))
			}
		}
	}
	if damage.Problem != "" {
		damage.Movement = t.movement()
	} else if t.entriesDiffer {
		damage.Problem = "its entries differ from its legs"
	} else {
		return
	}
	out.report(damage, touched...)
}

func (out *digests) report(damage damagedTransfer, accounts ...*accountDigest) {
	for _, d := range accounts {
		d.Unsound = true
	}
	if len(out.Damaged) < maxDamagedListed {
		out.Damaged = append(out.Damaged, damage)
	}
}

// auxiliaryRules select the rows that contradict the rest of the ledger. No other region can repair them.
var auxiliaryRules = []struct{ problem, query string }{
	{"the mending table has a row outside a repair, which unprotects entries or stops repairs", "SELECT id FROM {p}mending"},
	{"the at_risk table counts less than at_risk_debit lists", `SELECT d.account FROM {p}at_risk_debit d LEFT JOIN {p}at_risk r ON r.account = d.account AND r.epoch = d.epoch
		GROUP BY d.account, d.epoch HAVING sum(d.amount) > coalesce(max(r.used), 0)`},
	{"the at_risk table names an unknown account", "SELECT account FROM {p}at_risk r WHERE NOT EXISTS (SELECT 1 FROM {p}account a WHERE a.id = r.account)"},
	{"the suspense table has a claim without a matching transfer or account", `SELECT account FROM {p}suspense c
		WHERE NOT EXISTS (SELECT 1 FROM {p}account a WHERE a.id = c.account) OR NOT EXISTS (SELECT 1 FROM {p}transfer t
			WHERE t.id = c.id AND t.leg >= c.leg AND t.debit LIKE 'suspense:%' AND t.amount = c.amount AND t.currency = c.currency)`},
}

func (s Slots) checkAuxiliary(ctx context.Context, tx *sql.Tx, out *digests) error {
	for _, rule := range auxiliaryRules {
		ids, err := s.list(ctx, tx, rule.query)
		if err != nil {
			return err
		}
		for _, id := range ids {
			out.Other[id] = rule.problem
		}
	}
	return sqlrows.Each(ctx, tx, s.q("SELECT e.transfer_id, e.account FROM {p}entry e LEFT JOIN {p}transfer t ON t.id = e.transfer_id AND t.leg = e.leg WHERE t.id IS NULL"), nil, func(rows *sql.Rows) error {
		damage := damagedTransfer{Problem: "it has an entry without a leg", Orphaned: true}
		err := rows.Scan(&damage.ID, &damage.Account)
		out.report(damage, out.Accounts.of(damage.Account))
		return err
	})
}
