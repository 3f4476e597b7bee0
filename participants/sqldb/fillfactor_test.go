//go:build servers

package sqldb_test

import (
	"fmt"
	"os"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/internal/testdb"
	"github.com/lockstep-tx/lockstep/participants/sqldb"
)

func TestAFillFactorIsSetOnlyWhereThatDisturbsNothing(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	address, schema := testdb.OnServer("LOCKSTEP_TEST_POSTGRES_URL")(t)
	db, d, err := sqldb.Open(t.Context(), address)
	check(err)
	defer func() { check(db.Close()) }()
	exec := func(statement string) {
		t.Helper()
		_, err := db.Exec(statement)
		check(err)
	}
	setAndWant := func(percent int, want string) {
		t.Helper()
		check(d.SetFillFactor(t.Context(), db, "filled", percent))
		var got string
		check(db.QueryRow("SELECT coalesce(reloptions::text, '') FROM pg_class WHERE oid = 'filled'::regclass").Scan(&got))
		if got != want {
			t.Errorf("the options are %q, want %q", got, want)
		}
	}
	exec("CREATE TABLE filled (n int)")

	vacuum, err := db.Begin()
	check(err)
	defer func() { _ = vacuum.Rollback() }() // After a failure, its lock would block the cleanup.
	_, err = vacuum.Exec("LOCK TABLE filled IN SHARE UPDATE EXCLUSIVE MODE")
	check(err)
	setAndWant(80, "")
	check(vacuum.Rollback())

	db.SetMaxOpenConns(1) // The role belongs to a session.
	exec(fmt.Sprintf("CREATE ROLE filler_%[1]d; GRANT USAGE ON SCHEMA %[2]s TO filler_%[1]d; SET ROLE filler_%[1]d", os.Getpid(), schema))
	setAndWant(80, "")
	exec(fmt.Sprintf("RESET ROLE; DROP OWNED BY filler_%[1]d; DROP ROLE filler_%[1]d", os.Getpid()))

	setAndWant(80, "{fillfactor=80}")
	setAndWant(50, "{fillfactor=80}")
}
