package sidecar

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/testdb"
	"github.com/lockstep-tx/lockstep/region/history"
)

const (
	logTable = `CREATE TABLE log (id SERIAL, gid varchar(128), branch_id varchar(128), account varchar(128) NOT NULL, n bigint NOT NULL, at MOMENT NULL,
		created WALLTIME DEFAULT CURRENT_TIMESTAMP, token BYTES, doc DOCUMENT, flag boolean, UNIQUE (gid, branch_id))`
	logFile = `table: cards
id: id
account_field: account
columns:
  balance: {min: 0}
history:
  log: {n: integer, at: timestamp}
branches:
  debit:
    try: {balance: -payload.amount}
    append: {log: {n: -payload.amount, at: "'2030-01-31T14:00:00+02:00'"}}
  credit: {confirm: {balance: payload.amount}}
`
	wholeLog = "SELECT gid, branch_id, account, n, at, created, token, doc, flag FROM log ORDER BY gid, branch_id"
)

func (s *site) historyEndpoint(_ context.Context, path string, body []byte) ([]byte, error) {
	w := s.send("POST "+path, string(body))
	if w.Code != 200 {
		return nil, fmt.Errorf("%d %s", w.Code, w.Body)
	}
	return w.Body.Bytes(), nil
}

func (r *regions) tables() history.Tables {
	return history.Tables{Source: r.east().historyEndpoint, Target: r.west().historyEndpoint}
}

func (r *regions) missingInWest() (gids []string) {
	r.t.Helper()
	for from := new(history.RowCursor); from != nil; {
		page, err := r.tables().Compare(r.t.Context(), *from)
		must(r.t, err)
		for _, k := range page.Missing {
			gids = append(gids, k.Gid)
		}
		from = page.Next
	}
	return gids
}

func (r *regions) copyToWest() (copied int, problems string) {
	r.t.Helper()
	must(r.t, r.tables().CopyAll(r.t.Context(), func(page history.RowPage) { copied, problems = copied+page.Copied, problems+page.Problem }))
	return copied, problems
}

func TestHistoryRowsThatNoPostingBringsAreFoundAndCopiedWhole(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, create testdb.Create) {
		r := adoptedRegions(t, create, logFile, cardRows, cardTable, logTable)
		r.commit("debit", "1", 100)
		r.have("SELECT count(*) FROM log WHERE n = -100 AND at IS NOT NULL", "1")
		r.east().want("POST /accounts/1/close", "", 204, "")
		r.west().exec("DELETE FROM log")
		r.east().exec(`INSERT INTO log (gid, branch_id, account, n, created, token, doc, flag) VALUES ('old', '1', '2', 5, '2001-02-03 04:05:06', 'ab', '{"a": 1}', TRUE)`)
		pending := r.step("debit", "2", 1).succeeds(r.east(), "try", "confirm")

		if missing := fmt.Sprint(r.missingInWest()); missing != "[g1 old]" {
			t.Fatalf("west lacks %s, want the closed account's row and the old one, and not the one in transit", missing)
		}
		if copied, problems := r.copyToWest(); copied != 2 || problems != "" {
			t.Fatalf("copied %d rows: %s", copied, problems)
		}
		r.west().has(wholeLog, r.east().query(strings.Replace(wholeLog, "ORDER", "WHERE n <> -1 ORDER", 1)))
		pending.succeeds(r.west(), "apply")
		r.have("SELECT count(*) FROM log", "3")
	})
}

func TestARejectedHistoryRowKeepsNoOtherOut(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, create testdb.Create) {
		r := adoptedRegions(t, create, logFile, cardRows, cardTable, strings.Replace(logTable, "flag boolean", "flag boolean, kind int CHECK (kind <> 7)", 1))
		r.east().exec("DROP TABLE log", strings.Replace(logTable, "flag boolean", "flag boolean, kind int", 1))
		r.deploy(logFile)
		var rows []string
		for i := range keysPerPage + 10 {
			rows = append(rows, fmt.Sprintf("('g%d', '%d', '1', 1, %d)", i/3, i%3, i))
		}
		r.east().exec("INSERT INTO log (gid, branch_id, account, n, kind) VALUES " + strings.Join(rows, ", "))
		copied, problems := r.copyToWest()
		if contains(t, problems, `gid "g2"`); copied != len(rows)-1 {
			t.Errorf("copied %d of %d rows", copied, len(rows))
		}
	})
}

func TestTheCheckNamesWhatDiffersByRegionOrCannotBeCopied(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, create testdb.Create) {
		d := newDatabase(t, create, cardTable, cardRows, logTable, "INSERT INTO log (account, n) VALUES ('1', 1)")
		contains(t, d.findings(logFile), `warning: each region computes its own ["id" "created"]`, `obstacle: the history table "log" has rows with NULL in gid`)
		if found := d.findings(logFile + "regional_history: [log]\n"); strings.Contains(found, "obstacle") {
			t.Error(found)
		}
	})
}

func TestARecoveryCopiesARowBeforeItsPostingOnlyIfThatSkipsIt(t *testing.T) {
	for table, wantCopied := range map[string]int{logTable: 1, strings.Replace(logTable, ", UNIQUE (gid, branch_id)", "", 1): 0} {
		r := adoptedRegions(t, testdb.SQLite, logFile, cardRows, cardTable, table)
		debit := r.step("debit", "2", 1).succeeds(r.east(), "try", "confirm")
		recovery := r.tables()
		recovery.IncludesPending = true
		page, err := recovery.Copy(t.Context(), history.RowCursor{})
		if must(t, err); page.Copied != wantCopied {
			t.Errorf("copied %d rows, want %d", page.Copied, wantCopied)
		}
		debit.succeeds(r.west(), "apply")
		r.have("SELECT count(*) FROM log", "1")
	}
}

func TestARemovedPostingTakesItsHistoryRowAlong(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, create testdb.Create) {
		r := adoptedRegions(t, create, logFile, cardRows, cardTable, logTable)
		west := r.west()
		west.want("POST /lockstep/homes", fmt.Sprintf(`[{"slot":%d,"epoch":201}]`, barrier.SlotOf("1")), 200, "")
		remove := func() {
			debit := r.step("debit", "1", 10).succeeds(west, "apply")
			west.want("POST /lockstep/mend", fmt.Sprintf(`{"account":"1","do":"remove","gid":%q,"branch":"1"}`, debit.gid), 200, "",
				fmt.Sprint("Lockstep-Account-Slot: ", barrier.SlotOf("1")), "Lockstep-Account-Epoch: 201")
			west.has("SELECT balance FROM cards WHERE id = 1", "100")
		}
		remove()
		west.has("SELECT count(*) FROM log", "0")

		west.exec(map[barrier.Dialect][]string{
			barrier.PostgreSQL: {"CREATE FUNCTION keep() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE 'append only'; END $$", "CREATE TRIGGER keep BEFORE DELETE ON log FOR EACH ROW EXECUTE FUNCTION keep()"},
			barrier.MySQL:      {"CREATE TRIGGER keep BEFORE DELETE ON log FOR EACH ROW SIGNAL SQLSTATE '45000'"},
			barrier.SQLite:     {"CREATE TRIGGER keep BEFORE DELETE ON log BEGIN SELECT RAISE(ABORT, 'append only'); END"},
		}[west.dialect.Dialect]...)
		remove()
		west.has("SELECT count(*) FROM log", "1")
	})
}

func TestAnAdoptionThatCannotCopyItsHistoryIsIncomplete(t *testing.T) {
	r := adoptedRegions(t, testdb.SQLite, logFile, "DELETE FROM cards", cardTable, logTable)
	r.east().want("POST /adoption", "", 200, `"complete":true`)
	r.east().exec("INSERT INTO log (gid, branch_id, account, n) VALUES ('old', '1', '2', 5)")
	contains(t, r.east().want("POST /adoption", "", 200, `"complete":false`), "--coordinator")
}
