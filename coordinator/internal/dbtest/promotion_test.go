//go:build servers

package dbtest

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"
)

// This file promotes the standby of a participant's database, and makes databases read-only.

const outdated = "its database lacks commits"

// streamingPair returns a primary, its standby, and a URL that reaches the first of them that answers.
func streamingPair(t *testing.T) (primary, standby database, url string) {
	bin := installedPostgres(t)
	primary = startPostgresFrom(t, bin)
	standby = startStandbyFrom(t, bin, primary)
	return primary, standby, "postgres://owner@" + primary.addr + "," + standby.addr + "/pay"
}

// crash stops a PostgreSQL server without a checkpoint.
func (d database) crash() {
	run(d.t, 0, unprivileged(installedPostgres(d.t)+"/pg_ctl", "stop", "-m", "immediate", "-D", d.sql("SELECT current_setting('data_directory')"))...)
}

// promote does not wait in the server, because the replay of the log may cancel a waiting statement.
func (d database) promote() {
	run(d.t, 0, unprivileged(installedPostgres(d.t)+"/pg_ctl", "promote", "-D", d.sql("SELECT current_setting('data_directory')"))...)
}

// lockstep returns the output of a command, which may fail.
func (p *payments) lockstep(args ...string) string {
	program, _ := programs(p.t)
	out, err := exec.CommandContext(p.t.Context(), program, append(args, "--context", p.regionsFile)...).CombinedOutput()
	return fmt.Sprintln(string(out), err)
}

// wantPaused sends a payment several times. It must stay open, and the database must not count as outdated.
func (p *payments) wantPaused(order string) {
	p.t.Helper()
	for range 3 {
		if p.pay("ann", order) {
			p.t.Fatalf("%s was paid", order)
		}
		if status := p.lockstep("region", "status"); strings.Contains(status, "lockstep participant recover") {
			p.t.Fatalf("status asks for a recovery:\n%s", status)
		}
	}
}

func TestAPromotedSynchronousStandbyRaisesNoAlarm(t *testing.T) {
	t.Parallel()
	primary, standby, url := streamingPair(t)
	primary.sql("ALTER SYSTEM SET synchronous_standby_names = '*'", "SELECT pg_reload_conf()")
	p := startPayments(t, url, "ann")
	standby.sql("SELECT pg_wal_replay_pause()::text") // It has the next payment, but does not show it yet.
	p.awaitPaid("ann", "not yet replayed")
	p.awaitBalance("ann", 980)

	primary.crash()
	p.wantPaused("on the read-only standby")
	standby.promote()
	p.awaitPaid("ann", "on the read-only standby")
	p.awaitBalance("ann", 970)
	if identity := standby.sql("SELECT detail FROM dtm_barrier.lockstep_store WHERE name = 'identity'"); !strings.Contains(identity, `"generation":1,`) || strings.Contains(identity, "mark") {
		t.Errorf("the database was marked or recovered: %s", identity)
	}
}

func TestAPromotedAsynchronousStandbyIsRefusedAndRecovered(t *testing.T) {
	t.Parallel()
	primary, standby, url := streamingPair(t)
	p := startPayments(t, url, "ann")
	written := primary.sql("SELECT pg_current_wal_lsn()::text")
	eventually(t, "the standby has the accounts", func() bool { return standby.sql("SELECT pg_last_wal_replay_lsn() >= '"+written+"'") == "true" })
	standby.promote()
	p.awaitPaid("ann", "only on the primary")
	p.awaitBalance("ann", 980)

	primary.crash()
	eventually(t, "status names the cause", func() bool {
		if p.pay("ann", "after the promotion") {
			t.Fatal("a payment was made on the outdated standby")
		}
		return strings.Contains(p.lockstep("region", "status"), outdated)
	})
	if out := p.lockstep("participant", "recover", "--region", "east", "--reason", "INC-1"); !strings.Contains(out, "every checked database is current") {
		t.Fatal(out)
	}
	p.awaitPaid("ann", "only on the primary")
	p.awaitPaid("ann", "after the promotion")
	p.awaitBalance("ann", 970)
}

func TestPaymentsResumeAfterADatabaseWasReadOnly(t *testing.T) {
	t.Parallel()
	server := startPostgresFrom(t, installedPostgres(t))
	server.sql("CREATE DATABASE journal OWNER owner")
	journalURL := strings.TrimSuffix(server.url("owner"), "pay") + "journal"
	p := startPaymentsWith(t, []string{"LOCKSTEP_JOURNAL_URL=" + journalURL}, server.url("owner"), "ann")
	setReadOnly := func(name, value string) {
		runSQL(t, "postgres://postgres@"+server.addr+"/postgres", "ALTER DATABASE "+name+" SET default_transaction_read_only = "+value,
			"SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity WHERE datname = '"+name+"'")
	}
	journalRows := func() string { return runSQL(t, journalURL, "SELECT count(*) FROM lockstep_journal") }

	setReadOnly("pay", "on")
	p.wantPaused("while the service's database is read-only")
	setReadOnly("pay", "off")
	p.awaitPaid("ann", "while the service's database is read-only")

	setReadOnly("journal", "on")
	before := journalRows()
	for range 3 {
		p.pay("ann", "while the journal is read-only") // etcd may keep it until the journal is writable.
	}
	setReadOnly("journal", "off")
	p.awaitPaid("ann", "while the journal is read-only")
	p.awaitPaid("ann", "afterwards")
	p.awaitBalance("ann", 960)
	eventually(t, "the journal has new rows", func() bool { return journalRows() != before })
	var out string
	defer func() { t.Log(out) }()
	eventually(t, "the region verifies without a recovery", func() bool {
		out = p.lockstep("region", "verify")
		return strings.HasSuffix(out, " <nil>\n")
	})
}
