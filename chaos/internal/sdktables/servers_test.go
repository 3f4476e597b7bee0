//go:build servers

package sdktables

import (
	"database/sql"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/chaos/check"
	"github.com/lockstep-tx/lockstep/chaos/internal/accounttable"
	"github.com/lockstep-tx/lockstep/chaos/proc"
	"github.com/lockstep-tx/lockstep/coordinator/bench/scratchdb"
	"github.com/lockstep-tx/lockstep/participants/sqldb"
)

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

const teamsTables = `CREATE TABLE {table} (site varchar(9), item int, "onHand" decimal(12, 2) CHECK ("onHand" >= 0), PRIMARY KEY (site, item))
CREATE TABLE child (site varchar(9), item int, FOREIGN KEY (site, item) REFERENCES {table} (site, item))
INSERT INTO {table} VALUES ('a,b', 7, 0.1), ('old', 7, NULL)
INSERT INTO child VALUES ('a,b', 7)
CREATE TABLE lockstep_account (id text, record text)
CREATE TABLE lockstep_entry (gid text, branch_id text, account text, amount bigint, currency text, debit boolean, state text)
INSERT INTO lockstep_entry VALUES ('g', 'pay', 'a%2Cb,7', 5, '', true, 'pending')
`

func TestATeamsGuardedTableIsReadAlteredAndRestored(t *testing.T) {
	const trigger = "CREATE TRIGGER lockstep_guard_update BEFORE UPDATE ON {table} FOR EACH ROW "
	for _, tc := range []struct{ name, variable, table, quote, script string }{
		{"sqlite", "", "Stock", `"`, teamsTables + trigger + "BEGIN SELECT RAISE(ABORT, 'guarded'); END"},
		{"mysql", "LOCKSTEP_TEST_MYSQL_URL", "Stock", "`", teamsTables + trigger + "SIGNAL SQLSTATE '45000'"},
		{"postgres", "LOCKSTEP_TEST_POSTGRES_URL", "shop.Stock", `"`, "CREATE SCHEMA shop\n" + teamsTables +
			"CREATE FUNCTION guard() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN RAISE 'guarded'; END$$\n" + trigger + "EXECUTE FUNCTION guard()"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			address := "sqlite:" + filepath.Join(t.TempDir(), "db")
			if tc.variable != "" {
				scratch, err := scratchdb.Create(t.Context(), os.Getenv(tc.variable), "sdktables")
				noError(t, err)
				defer func() { noError(t, scratch.Drop(t.Context())) }()
				address = scratch.Address
			}
			script := strings.ReplaceAll(tc.script, "{table}", strings.Replace(tc.table, "Stock", `"Stock"`, 1))
			alterAndRestore(t, address, tc.table, strings.ReplaceAll(script, `"`, tc.quote))
		})
	}
}

func alterAndRestore(t *testing.T, address, table, script string) {
	ctx := t.Context()
	db, dialect, err := sqldb.Open(ctx, address)
	noError(t, err)
	defer func() { noError(t, db.Close()) }()
	for line := range strings.Lines(script) {
		_, err := db.ExecContext(ctx, line)
		noError(t, err)
	}
	p := &proc.Participant{Scale: 2, Replicated: &proc.AccountTable{Table: table, ID: "site,ITEM", Available: "onHand"}}
	tables, err := Open(ctx, db, dialect, "", p, func(account string) bool { return account == "old,7" })
	noError(t, err)
	const account, held = "a%2Cb,7", 5
	expect := func(units int64) (rows map[string][]any) {
		t.Helper()
		var book check.Book
		noError(t, tables.snapshot(ctx, func(tx *sql.Tx) (err error) {
			if book, err = tables.readLedger(ctx, tx); err == nil {
				rows, err = tables.readRows(ctx, tx)
			}
			return err
		}))
		if want := (check.Account{ID: account, Currency: proc.Currencies[0], DebitsPending: held, CreditsPosted: units + held}); !slices.Equal(book.Accounts, []check.Account{want}) {
			t.Errorf("the book has %+v, want %+v", book.Accounts, want)
		}
		states, err := check.ReadStates(ctx, address, check.Column{Table: table, ID: p.Replicated.ID, Name: "onHand"})
		noError(t, err)
		if got, err := accounttable.Units(states[account].Fields[table+".onHand"], 2); err != nil || got != units {
			t.Errorf("the checkers read %v, want %d: %v", states, units, err)
		}
		return rows
	}
	saved := expect(10)
	noError(t, tables.exec(ctx, tables.addBalance(account, 20)))
	noError(t, tables.exec(ctx, tables.updatesTo(saved, expect(30))...))
	expect(10)
}
