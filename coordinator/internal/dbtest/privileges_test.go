//go:build servers && infra

package dbtest

import (
	"fmt"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/region/journal"
	"github.com/lockstep-tx/lockstep/region/journal/sample"
)

func TestServicesRunWithOnlyDataPrivileges(t *testing.T) {
	for name, server := range map[string]struct {
		start   func(*testing.T) database
		options string
	}{
		"postgres":  {startPostgres, "?options=-c%20search_path%3Dpublic"},
		"pgbouncer": {startPgBouncer, ""},
		"mysql":     {startMySQL, "?sslmode=require"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d := server.start(t)
			lockstep, participants := programs(t)
			owner, app := d.url("owner")+server.options, d.url("app")+server.options
			wantText(t, fmt.Sprint(journal.Diagnose(t.Context(), app)), "lockstep migrate")
			wantText(t, run(t, 1, lockstep, "migrate", "--journal-url", app), "may not make the tables")
			wantText(t, run(t, 1, participants, "wallet", "--db", app), "docs/databases.md")

			run(t, 0, lockstep, "migrate", "--journal-url", owner)
			output := run(t, 0, participants, "migrate", "serve", "--db", owner)
			run(t, 0, participants, "migrate", "replicated", "--db", owner)
			d.grantData()
			if name == "mysql" {
				wantText(t, output, "were not installed")
				run(t, 0, participants, "migrate", "wallet", "--db", d.url("root"))
				wantText(t, d.sql("SELECT count(*) FROM information_schema.triggers WHERE trigger_schema = 'pay'"), "2")
			}

			for _, result := range journal.Diagnose(t.Context(), app) {
				if warns := name == "mysql" && result.Check == "standbys"; result.Failed || (result.Fix != "") != warns {
					t.Errorf("unexpected diagnosis: %+v", result)
				}
			}
			startCoordinator(t, t.TempDir(), app).commit("first", d)
			run(t, 0, participants, "migrate", "replicated", "--db", app)
			addr := freeAddr(t)
			start(t, addr, participants, "serve", "--listen", addr, "--db", app)
			wallet := startWallet(t, app)
			if !openAccount(t, wallet, "alice") {
				t.Fatal("the account was not opened")
			}
			run(t, 0, participants, "check", "--url", wallet+"/wallet/pay", "--payload", `{"account":"alice","amount":1}`,
				"--refused", `{"account":"alice","amount":99999999}`, "--state-url", wallet+"/balances")

			if name == "postgres" {
				d.sql("REVOKE DELETE ON lockstep_ack FROM app")
				wantText(t, fmt.Sprint(journal.Diagnose(t.Context(), app)), "table lockstep_ack")
			}
		})
	}
}

func TestJournalCommitsSynchronouslyBehindPgBouncer(t *testing.T) {
	t.Parallel()
	d := startPgBouncer(t)
	d.sql("ALTER DATABASE pay SET synchronous_commit = off")
	c := startCoordinator(t, t.TempDir(), d.url("owner"))
	d.sql("ALTER TABLE lockstep_journal ADD COLUMN written_with text DEFAULT current_setting('synchronous_commit')")
	c.commit("in-a-transaction", d)

	j, err := journal.Open(t.Context(), d.url("owner"))
	must(t, err)
	var rows sample.Maker
	must(t, j.Append(t.Context(), []engine.Row{rows.Row(sample.Payment{Gid: "single-statement", BegunAt: 1})}))
	must(t, j.Close())
	wantText(t, d.sql("SELECT string_agg(written_with, ',') FROM lockstep_journal"), "on,on")
}

func TestABackupRefusesPgBouncer(t *testing.T) {
	t.Parallel()
	lockstep, _ := programs(t)
	journalURL, dir := startPgBouncer(t).url("owner"), t.TempDir()
	c := startCoordinator(t, dir, journalURL)
	wantText(t, run(t, 1, lockstep, "backup", "create", "region", t.TempDir(), "--embedded", "--data-dir", dir, "--journal-url", journalURL, "--admin-addr", c.admin), "leads to a pooler")
}
