//go:build servers && infra

package dbtest

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/lockstep-tx/lockstep/region/journal"
	"github.com/lockstep-tx/lockstep/region/slot"
)

func TestConnectionsLeaveAReadOnlyFormerPrimary(t *testing.T) {
	t.Parallel()
	for name, startServer := range map[string]func(*testing.T) database{"postgres": startPostgres, "mysql": startMySQL} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			former, next := startServer(t), startServer(t)
			lockstep, participants := programs(t)
			run(t, 0, lockstep, "migrate", "--journal-url", next.url("owner"))
			run(t, 0, participants, "migrate", "wallet", "--db", next.url("owner"))
			front, pointAt := endpoint(t, former)
			c, wallet := startCoordinator(t, t.TempDir(), front.url("owner")), startWallet(t, front.url("owner"))
			c.commit("before", former)

			former.makeReadOnly()
			pointAt(next)
			c.commit("after", next)
			eventually(t, "the wallet writes to the new primary", func() bool {
				return openAccount(t, wallet, "alice") && next.sql("SELECT count(*) FROM ledger_account WHERE id = 'alice'") == "1"
			})
		})
	}
}

func TestALaggingStandbyDoesNotLetATransactionBeDecidedAgain(t *testing.T) {
	t.Parallel()
	lockstep, _ := programs(t)
	primary := startPostgres(t)
	standby := startStandby(t, primary)
	front, pointAt := endpoint(t, primary)
	dataDir := t.TempDir()
	c := startCoordinator(t, dataDir, front.url("owner"))
	c.commit("replicated", standby)
	wantText(t, logOf(t, c.Process), "replication is asynchronous")
	run(t, 0, lockstep, "journal", "check", "--admin-addr", c.admin)

	standby.sql("SELECT pg_promote()")
	c.commit("lost", primary)
	c.commit("lost-later", primary) // by now the first has left etcd
	primary.makeReadOnly()
	pointAt(standby)
	c.commit("after", standby)

	for _, when := range []string{"while running", "after a restart"} {
		if status, text := c.tcc("prepare", "lost"); status != http.StatusServiceUnavailable {
			t.Errorf("%s: a lost gid got %d %s", when, status, text)
		}
		if status, text := c.tcc("abort", "replicated"); status != http.StatusConflict {
			t.Errorf("%s: the abort of a committed gid got %d %s", when, status, text)
		}
		c.commit("other-"+when[:5], standby)
		wantText(t, run(t, 1, lockstep, "journal", "check", "--admin-addr", c.admin), fmt.Sprint(slot.Of("lost")))
		c.Kill()
		c = startCoordinator(t, dataDir, front.url("owner"))
	}
	run(t, 0, lockstep, "journal", "accept-loss", "--admin-addr", c.admin)
	run(t, 0, lockstep, "journal", "check", "--admin-addr", c.admin)
	c.commit("lost", standby)
}

func TestFailoverToASynchronousStandbyLosesNothing(t *testing.T) {
	t.Parallel()
	lockstep, _ := programs(t)
	primary := startPostgres(t)
	standby := startStandby(t, primary)
	primary.sql("ALTER SYSTEM SET synchronous_standby_names = '*'", "SELECT pg_reload_conf()")
	url := "postgres://owner@" + primary.addr + "," + standby.addr + "/pay?target_session_attrs=read-write"
	c := startCoordinator(t, t.TempDir(), url)
	wantText(t, fmt.Sprint(journal.Diagnose(t.Context(), url)), "commits wait for a standby")
	c.commit("before", primary)
	primary.makeReadOnly()
	standby.sql("SELECT pg_promote()")
	c.commit("after", standby)
	run(t, 0, lockstep, "journal", "check", "--admin-addr", c.admin)
}

func TestPaymentsResumeAfterAHostDiesBehindPgBouncer(t *testing.T) {
	t.Parallel()
	hostDiesInATransaction(t, startPgBouncer(t).url("owner")+"?sslmode=disable")
}

func TestPaymentsResumeAfterAHostDiesOnMySQL(t *testing.T) {
	t.Parallel()
	hostDiesInATransaction(t, startMySQL(t).url("root")+"?sslmode=disable")
}
