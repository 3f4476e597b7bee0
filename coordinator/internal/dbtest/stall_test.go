//go:build servers

package dbtest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/sqldb"
	"github.com/lockstep-tx/lockstep/region/journal"
)

// firstProblem returns the line of a status that follows its verdict.
func firstProblem(status string) string {
	_, problems, _ := strings.Cut(status, "\n\n")
	line, _, _ := strings.Cut(problems, "\n")
	return line
}

func TestStatusLeadsWithTheLockThatADatabaseWaitsFor(t *testing.T) {
	t.Parallel()
	onSharedServers(t, func(t *testing.T, database string) {
		p := startPayments(t, database, "ann")
		lock, unlock := "LOCK TABLES shop_account READ", "UNLOCK TABLES"
		if strings.HasPrefix(database, "postgres") {
			lock, unlock = "LOCK TABLE shop_account IN SHARE MODE", "SELECT 1"
		}
		db, _, err := sqldb.Open(t.Context(), database)
		must(t, err)
		defer func() { must(t, db.Close()) }()
		holder, err := db.BeginTx(t.Context(), nil)
		must(t, err)
		_, err = holder.ExecContext(t.Context(), lock)
		must(t, err)
		defer func() {
			_, err := holder.ExecContext(t.Context(), unlock)
			must(t, err)
			must(t, holder.Rollback())
		}()
		orders := 0
		eventually(t, "status names the lock", func() bool {
			orders++
			p.pay("ann", fmt.Sprint("waiting", orders))
			headline := firstProblem(p.lockstep("region", "status"))
			t.Log(headline)
			_, cause, _ := strings.Cut(headline, "participant payments in east is failing: its database is stalled")
			return strings.Contains(cause, " lock")
		})
	})
}

func TestAJournalNamesWhatItWaitsFor(t *testing.T) {
	t.Parallel()
	server := startPostgresFrom(t, installedPostgres(t))
	j, err := journal.Open(t.Context(), server.url("owner"))
	must(t, err)
	defer func() { must(t, j.Close()) }()
	setStandby := func(name string) {
		server.sql("ALTER SYSTEM SET synchronous_standby_names = '" + name + "'")
		server.sql("SELECT pg_reload_conf()")
	}
	setStandby("missing")
	written := make(chan error, 1)
	written <- nil
	awaitCause := func(cause string) {
		eventually(t, "the journal says: "+cause, func() bool {
			if len(written) > 0 {
				must(t, <-written)
				go func() { written <- j.CheckWritable(t.Context()) }()
			}
			return strings.Contains(j.Stall(), cause)
		})
	}
	awaitCause("synchronous standby")
	setStandby("")
	runSQL(t, server.url("owner"), "CREATE FUNCTION slow() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(3); RETURN NEW; END'",
		"CREATE TRIGGER slow AFTER UPDATE ON lockstep_offset FOR EACH ROW EXECUTE FUNCTION slow()")
	awaitCause("is slow (wait event PgSleep)")
	must(t, <-written)
}
