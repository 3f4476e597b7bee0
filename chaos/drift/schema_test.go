package drift

import (
	"database/sql"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/ledger"
	"github.com/lockstep-tx/lockstep/region/reconcile"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file alters every column of every table, and inserts and deletes rows. Cases are named region/table/row/change.
// A new table or column fails the test until drift detects its alteration or a rule below gives a reason.

// exempt gives the reason why an alteration need not be detected. Keys are regular expressions.
var exempt = map[string]string{
	`/(ledger_migration|ledger_format|lockstep_format)/`: "markers differ during an upgrade, so each process checks its own; see TestAnAlteredFormatMarkerIsFound",
	`lockstep_store/`: "coordinators check this table instead, and stop a database that has lost its identity or a commit",
	`/(created_us|settled_us|posted_us|create_time|update_time)$`: "local clock readings differ between regions",
	`/ledger_entry/.*/balance_after`:                              "a statement's running balance depends on the local order of postings",
	`/(ledger_buffer|dtm_barrier_barrier)/.*/id$`:                 "a local sequence number",
	`/ledger_definition/.*/(pending|delivered)`:                   "delivery progress; a missed delivery shows as a differing definition",
	`/ledger_transfer/(posted|deposit)/.*_shard`:                  "shards are only read to end an open hold",
	`/ledger_transfer/voided/(id|leg|legs|kind|digest|gid|branch|of_id|debit.*|credit.*|amount|currency|total|refunded|INSERT|DELETE)$`: "a voided hold moves nothing, and the barrier rejects its repeats",
	`/ledger_suspense/.*/DELETE`:                                   "a note for the operator; without it the transfer looks like a valid payment from suspense",
	`/lockstep_released/`:                                          "adoption checks a snapshot against the replica, and the ledger does not read it afterwards",
	`/lockstep_touched/ended/|/lockstep_touched/.*/INSERT`:         "the journal replicates an ended branch without this index",
	`/ledger_at_risk/.*/used|/ledger_at_risk_debit/.*/(id|DELETE)`: "only the home counts debits under a cap; these changes can only tighten it until recovery",
}

// manual gives the reason why a detected alteration may need an operator.
var manual = map[string]string{
	`/INSERT|/ledger_(account|transfer|entry)/.*/(id|transfer_id)$|/ledger_(definition|buffer)/.*/account|/dtm_barrier_barrier/.*/(gid|branch_id|barrier_id)`: "a repair never deletes rows of unknown origin",
	`/ledger_transfer/(pending|voided)/`:                       "holds exist only in the home",
	`/ledger_(at_risk|at_risk_debit|suspense|mending)/`:        "no other region has these rows",
	`/lockstep_fence/.*/(epoch|floor_ms)$`:                     "lowering an epoch or a floor could admit stale calls",
	`/dtm_barrier_barrier/.*/(trans_type|reason)|/cancel-try/`: "the row is evidence of a call, so it is not rewritten",
	`/lockstep_blocked/`:                                       "a block ends only when its branch is applied",
}

// samples selects the kinds of row to alter. Other tables use their first row. $1 is the first payment, $2 an aborted one, $3 an open one.
var samples = map[string]map[string]string{
	"ledger_account":      {"wallet": "id = 'ann'", "passage": "id = 'house:passage:CNY'", "buffered": "id = 'house:outside:CNY' AND shard = 1"},
	"ledger_definition":   {"wallet": "account = 'ann'"},
	"ledger_transfer":     {"posted": "gid = $1", "voided": "gid = $2", "pending": "gid = $3", "deposit": "id = 'deposit:ann'"},
	"ledger_entry":        {"posted": "gid = $1 AND account = 'ann'", "deposit": "transfer_id = 'deposit:ann'"},
	"dtm_barrier_barrier": {"confirm": "gid = $1 AND op = 'confirm'", "cancel": "gid = $2 AND op = 'cancel'", "cancel-try": "gid = $2 AND op = 'try'", "open": "gid = $3"},
	"lockstep_touched":    {"ended": "gid = $1", "open": "gid = $3"},
	"lockstep_fence":      {"used": fmt.Sprint("slot = ", slot.Of("ann"))},
}

func matches(rules map[string]string, name string) bool {
	for pattern := range rules {
		if regexp.MustCompile(pattern).MatchString(name) {
			return true
		}
	}
	return false
}

func (w *world) column(query string) (values []string) {
	w.t.Helper()
	rows, err := w.db.Query(query)
	w.must(err)
	for rows.Next() {
		values = append(values, "")
		w.must(rows.Scan(&values[len(values)-1]))
	}
	w.must(errors.Join(rows.Err(), rows.Close()))
	return values
}

func (w *world) tables() []string {
	return w.column("SELECT name FROM sqlite_schema WHERE type = 'table' AND name NOT LIKE 'sqlite%' ORDER BY name")
}

// alterations returns statements by case name. A case uses the first of its statements that the constraints accept.
func (w *world) alterations(table string, gids *strings.Replacer) map[string][]string {
	columns := w.column("SELECT name FROM pragma_table_info('" + table + "')")
	key := strings.Join(w.column("SELECT name FROM pragma_table_info('"+table+"') WHERE pk > 0"), ", ")
	if len(w.column("SELECT 1 FROM "+table)) == 0 {
		return map[string][]string{"empty/INSERT": {"INSERT INTO " + table + " VALUES (1" + strings.Repeat(", 1", len(columns)-1) + ")"}}
	}
	out, rows := map[string][]string{}, samples[table]
	if rows == nil {
		rows = map[string]string{"first": "true"}
	}
	for row, condition := range rows {
		where := fmt.Sprintf(" WHERE (%s) = (SELECT %[1]s FROM %s WHERE %s LIMIT 1)", key, table, gids.Replace(condition))
		if len(w.column("SELECT 1 FROM "+table+where)) == 0 {
			continue // A replica has no holds.
		}
		out[row+"/DELETE"] = []string{"DELETE FROM " + table + where}
		for i, c := range columns {
			values := []string{"coalesce(" + c + ", 0) + 4000000000000", c + " + 1", c + " - 1"}
			if w.column("SELECT typeof(" + c + ") FROM " + table + where)[0] == "text" {
				values = []string{c + " || 'x'", "'USD'", "'serial'", "'any'", "'none'", "'frozen'", "'pending'", "'posted'", "'reversal'", "'debit'", "'credit'"}
			}
			for _, value := range values {
				out[row+"/"+c] = append(out[row+"/"+c], fmt.Sprintf("UPDATE OR REPLACE %s SET %s = %s%s AND %[2]s IS NOT %[3]s", table, c, value, where))
				copied := slices.Clone(columns)
				if copied[i] = value; table == "dtm_barrier_barrier" {
					copied[0] = "NULL"
				}
				if c != "participant" { // That row would belong to another participant.
					out[row+"/INSERT"] = append(out[row+"/INSERT"], "INSERT INTO "+table+" SELECT "+strings.Join(copied, ", ")+" FROM "+table+where)
				}
			}
		}
	}
	return out
}

// image is the state that a repair must restore.
func (w *world) image() []string {
	return w.column(`SELECT json_array(id, currency, mode, shards, overdraft, max_credit, max_debit, state, global_only, count(*), sum(debits_pending), sum(credits_pending),
			sum(credits_posted - debits_posted) + (SELECT total(credit - debit) FROM ledger_buffer WHERE account = a.id)) FROM ledger_account a GROUP BY id
		UNION SELECT json_array(id, leg, legs, kind, state, digest, gid, branch, of_id, debit, credit, amount, currency, total, refunded) FROM ledger_transfer WHERE state <> 'voided'
		UNION SELECT json_array(transfer_id, leg, direction, account, amount, currency, gid, branch) FROM ledger_entry
		UNION SELECT json_array(slot, epoch, copied, floor_ms, risk, cap, risk_epoch) FROM lockstep_fence ORDER BY 1`)
}

// fillAndSave gives rows to the tables that payments leave empty, and saves all tables.
func (w *world) fillAndSave() {
	w.must(w.book.InTx(w.t.Context(), w.db, func(tx *sql.Tx) error {
		t := ledger.Of(&barrier.Call{Suspense: true}, ledger.Leg{Debit: "fay", Credit: ledger.Passage("CNY"), Minor: 2 * deposit})
		t.ID = "claim"
		return w.book.Effect(w.t.Context(), tx, t)
	}))
	w.exec("INSERT INTO ledger_at_risk VALUES ('ann', 101, 5)")
	w.exec("INSERT INTO ledger_at_risk_debit VALUES ('debit', 'ann', 101, 5)")
	for _, trigger := range w.column("SELECT name FROM sqlite_schema WHERE type = 'trigger'") {
		w.exec("DROP TRIGGER " + trigger)
	}
	for _, table := range w.tables() {
		w.exec("CREATE TEMP TABLE saved_" + table + " AS SELECT * FROM " + table)
	}
}

func TestEveryAlterationOfTheSchemaIsDetected(t *testing.T) {
	t.Parallel()
	p := newReplicas(t, "sqlite")
	p.east.must(p.east.book.SetState(t.Context(), p.east.db, "ann", ledger.Open))
	p.exchange()
	p.east.fillAndSave()
	p.west.fillAndSave()
	if first, _ := p.repair(allPayments); len(first) > 0 {
		t.Fatal(text(first))
	}
	want := slices.Concat(p.east.image(), p.west.image())
	gids := strings.NewReplacer("$1", "'"+p.east.committed[0].Gid+"'", "$2", "'"+p.east.aborted[0].Gid+"'", "$3", "'"+slices.Min(slices.Collect(maps.Keys(p.east.live)))+"'")
	outcomes := map[string]int{}
	for region, w := range map[string]*world{"home": p.east, "replica": p.west} {
		for _, table := range w.tables() {
			for change, statements := range w.alterations(table, gids) {
				name := region + "/" + table + "/" + change
				if matches(exempt, name) {
					outcomes["exempt"]++
				} else if !testing.Short() || slot.Of(name)%12 == 0 { // make test-full runs every case.
					t.Run(name, func(sub *testing.T) {
						p.east.t, p.west.t = sub, sub
						defer func() { p.east.t, p.west.t = t, t }()
						outcomes[p.alter(w, name, statements, want)]++
					})
				}
			}
		}
	}
	t.Log(outcomes)
}

func (p replicas) reset() {
	for _, w := range []*world{p.east, p.west} {
		for _, table := range w.tables() {
			w.exec(fmt.Sprintf("DELETE FROM %s; INSERT INTO %[1]s SELECT * FROM saved_%[1]s", table))
		}
	}
	w := p.east
	findings, err := w.arbiter.List(w.t.Context(), "drift", "")
	w.must(err)
	for _, row := range findings {
		w.must(w.arbiter.Delete(w.t.Context(), "drift", row.Key, row.Rev))
	}
}

func (p replicas) alter(w *world, name string, statements, want []string) (outcome string) {
	defer p.reset()
	if !slices.ContainsFunc(statements, func(statement string) bool {
		_, err := w.db.Exec(statement)
		if err != nil && !strings.Contains(err.Error(), "constraint failed") {
			w.t.Fatal(statement, err)
		}
		return err == nil && w.column("SELECT changes()")[0] != "0"
	}) {
		w.t.Log("the constraints reject every alteration")
		return "rejected"
	}
	first, left := p.repair(allPayments)
	switch {
	case len(first) == 0:
		w.t.Fatal("not detected")
	case len(left) > 0 && (!matches(manual, name) || len(reconcile.Plan(left)) > 0):
		w.t.Fatalf("not repaired: %s", text(left))
	case len(left) > 0:
		return "manual"
	}
	got := slices.Concat(p.east.image(), p.west.image())
	if strings.HasPrefix(name, "home/ledger_account/wallet/") {
		// A new row in the home looks like an account of an older release. It is emptied and replicated.
		got = slices.DeleteFunc(got, func(row string) bool {
			return strings.HasPrefix(row, `["annx",`) && strings.HasSuffix(row, ",0,0,0.0]")
		})
	}
	if !slices.Equal(got, want) {
		w.t.Fatalf("the repair left other data: %v", slices.DeleteFunc(got, func(row string) bool { return slices.Contains(want, row) }))
	}
	return "repaired"
}
