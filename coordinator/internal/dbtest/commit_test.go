//go:build servers && infra

package dbtest

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/sqldb"
	"github.com/lockstep-tx/lockstep/region/sqlconn"
)

// This file commits transactions at each kind of participant, on the SQL servers that make test-servers lacks.

const sidecarFile = `table: credits
id: id
account_field: user
columns: {free: {min: 0}, held: {min: 0}}
history: {statement: {amount: integer}}
branches:
  spend:
    try: {free: -payload.amount, held: payload.amount}
    confirm: {held: -payload.amount}
  earn:
    confirm: {free: payload.amount}
    append: {statement: {amount: payload.amount}}
`

func TestSupportedSQLServersCommit(t *testing.T) {
	for name, startServer := range map[string]func(*testing.T) database{"PostgreSQL18": startPostgres, "PgBouncer": startPgBouncer, "MySQL8.4": startMySQL} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d := startServer(t)
			journal := d.create("journal")
			p := startPaymentsWith(t, []string{"LOCKSTEP_JOURNAL_URL=" + journal}, d.create("payments"), "ann")
			p.awaitPaid("ann", "second")
			p.awaitBalance("ann", 980)
			commitAtPlainParticipant(t, p, d)
			commitAtExample(t, p, d)
			commitAtSidecar(t, p, d)
			eventually(t, "the journal has the transfers", func() bool {
				return runSQL(t, journal, "SELECT count(*) FROM lockstep_journal WHERE finish_seq IS NOT NULL AND gid LIKE '%-transfer-%'") == "9"
			})
			lockstep, _ := programs(t)
			run(t, 0, lockstep, "drift", "verify", "--context", p.regionsFile)
		})
	}
}

// The sidecar reads each server's catalog, and MySQL's differs from MariaDB's.
func TestSupportedSQLServersPassTheSidecarsTests(t *testing.T) {
	tests := exec.CommandContext(t.Context(), "go", "test", "-vet=off", "-count=1", "-tags=servers", "-run=./^(MySQL|PostgreSQL)$", "../../../participants/internal/sidecar")
	tests.Env = append(os.Environ(), "LOCKSTEP_TEST_POSTGRES_URL="+startPostgres(t).create("tables"), "LOCKSTEP_TEST_MYSQL_URL="+startMySQL(t).create("shapes"))
	if out, err := tests.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
}

// create returns the URL of a new database. On PostgreSQL it has synchronous_commit=off, which Lockstep must override.
func (d database) create(name string) string {
	d.sql("CREATE DATABASE " + name)
	if d.scheme == "postgres" {
		d.sql("ALTER DATABASE " + name + " SET synchronous_commit = off")
	}
	return strings.TrimSuffix(d.url(d.superuser), "pay") + name
}

// ledger describes a participant at which ann has 100 and bob has nothing.
type ledger struct {
	name, debitURL, creditURL, accountField string
	balances                                func() (ann, bob int64)
}

// transfer commits two transfers, with a refused one between them, and repeats each request.
func (l ledger) transfer(t *testing.T, p *payments) {
	t.Helper()
	for _, amount := range []int{30, 71, 5} {
		tx := client.Tx{Gid: fmt.Sprint(l.name, "-transfer-", amount), Branches: []client.Branch{
			tccBranch("debit", l.debitURL, fmt.Sprintf(`{%q:"ann","amount":%d}`, l.accountField, amount)),
			tccBranch("credit", l.creditURL, fmt.Sprintf(`{%q:"bob","amount":%d}`, l.accountField, amount)),
		}}
		for range 2 {
			p.execute(tx, amount != 71)
		}
	}
	if ann, bob := l.balances(); ann != 65 || bob != 35 {
		t.Errorf("%s: ann has %d and bob has %d, want 65 and 35", l.name, ann, bob)
	}
}

func tccBranch(id, base, payload string) client.Branch {
	return client.Branch{ID: id, Try: base + "/try", Confirm: base + "/confirm", Cancel: base + "/cancel", Payload: []byte(payload)}
}

// execute runs a transaction to its end at the service's coordinator.
func (p *payments) execute(tx client.Tx, wantCommitted bool) {
	p.t.Helper()
	conn, err := client.Dial(p.grpc)
	must(p.t, err)
	defer func() { must(p.t, conn.Close()) }()
	tx.Options.Timeout = time.Minute
	var state client.State
	eventually(p.t, tx.Gid+" has ended", func() bool {
		if state, err = conn.Execute(p.t.Context(), tx, client.Finished); !client.Retryable(err) {
			must(p.t, err)
		}
		return err == nil && state.Ended()
	})
	if state.Committed() != wantCommitted {
		p.t.Fatalf("%s: %v, want committed: %t", tx.Gid, state, wantCommitted)
	}
}

func (p *payments) register(name, addr string, flags ...string) {
	p.t.Helper()
	lockstep, _ := programs(p.t)
	run(p.t, 0, append([]string{lockstep, "participant", "set", name, "--context", p.regionsFile, "--endpoint", "east=http://" + addr}, flags...)...)
}

func get(t *testing.T, url string) string {
	t.Helper()
	response, err := http.Get(url)
	must(t, err)
	text, err := io.ReadAll(response.Body)
	must(t, err)
	must(t, response.Body.Close())
	return string(text)
}

// openAccounts opens ann and bob at the participant that listens on addr. body takes the id and the balance.
func openAccounts(t *testing.T, addr, body string) (balances func() (ann, bob int64)) {
	for id, balance := range map[string]int{"ann": 100, "bob": 0} {
		eventually(t, id+" is open at "+addr, func() bool {
			status, _ := post(t, "http://"+addr+"/accounts", fmt.Sprintf(body, id, balance))
			return status/100 == 2
		})
	}
	return func() (ann, bob int64) {
		var got struct{ Balances map[string]int64 }
		must(t, json.Unmarshal([]byte(get(t, "http://"+addr+"/balances")), &got))
		return got.Balances["ann"], got.Balances["bob"]
	}
}

func commitAtPlainParticipant(t *testing.T, p *payments, d database) {
	url := d.create("wallet")
	addr := strings.TrimPrefix(startWallet(t, url), "http://")
	p.register("wallet", addr, "--placement", "shared")
	if d.scheme == "postgres" {
		runSQL(t, url, "ALTER TABLE dtm_barrier.barrier ADD COLUMN written_with text DEFAULT current_setting('synchronous_commit')")
	}
	balances := openAccounts(t, addr, `{"id":%q,"balance":%d}`)
	ledger{"plain", "lockstep://wallet/wallet/pay", "lockstep://wallet/wallet/receive", "account", balances}.transfer(t, p)
	if d.scheme == "postgres" {
		if got := runSQL(t, url, "SELECT string_agg(DISTINCT written_with, ',') FROM dtm_barrier.barrier"); got != "on" {
			t.Errorf("branch calls were committed with synchronous_commit=%s", got)
		}
	}
}

func commitAtExample(t *testing.T, p *payments, d database) {
	lockstep, _ := programs(t)
	addr := freeAddr(t)
	start(t, addr, filepath.Join(filepath.Dir(lockstep), "example"), "--listen", addr, "--db", d.create("example"), "--barrier-schema", "example")
	p.register("example", addr, "--placement", "replicated", "--account-field", "user")
	ledger{"example", "lockstep://example/spend", "lockstep://example/earn", "user", openAccounts(t, addr, `{"user":%q,"amount":%d}`)}.transfer(t, p)
}

func commitAtSidecar(t *testing.T, p *payments, d database) {
	_, participants := programs(t)
	addr, url, file := freeAddr(t), d.create("sidecar"), filepath.Join(t.TempDir(), "credits.yaml")
	must(t, os.WriteFile(file, []byte(sidecarFile), 0o600))
	start(t, addr, participants, "sidecar", "--config", file, "--create-tables", "--listen", addr, "--db", url, "--barrier-schema", "sidecar", "--db-connections", "8")
	p.register("credits", addr, "--placement", "replicated", "--account-field", "user")
	ledger{"sidecar", "lockstep://credits/spend", "lockstep://credits/earn", "user", openAccounts(t, addr, `{"id":%q,"row":{"free":%d}}`)}.transfer(t, p)
	if got := runSQL(t, url, "SELECT concat(count(*), ' ', sum(amount)) FROM statement"); got != "2 35" {
		t.Errorf("the history has the count and sum %s, want 2 35", got)
	}
	_, pool, _ := strings.Cut(get(t, "http://"+addr+"/metrics"), "\ngo_sql_max_open_connections")
	if line, _, _ := strings.Cut(pool, "\n"); !strings.HasSuffix(line, " 8") {
		t.Errorf("the pool's limit is %q, want 8", line)
	}
}

func TestSupportedMySQLOutsideItsGroupIsNotSynchronous(t *testing.T) {
	t.Parallel()
	d := startMySQL(t)
	d.sql("INSTALL PLUGIN group_replication SONAME 'group_replication.so'",
		"SET GLOBAL group_replication_group_name = 'aaaaaaaa-aaaa-aaaa-aaaa-aaaaaaaaaaaa'", "SET GLOBAL group_replication_consistency = 'EVENTUAL'")
	for user, risk := range map[string]string{"root": "is OFFLINE", "app": "grant SELECT"} {
		db, _, err := sqldb.Open(t.Context(), d.url(user))
		must(t, err)
		got, err := sqlconn.ReadMySQLReplication(t.Context(), db)
		must(t, err)
		must(t, db.Close())
		if got.Synchronous {
			t.Errorf("%s: the server counts as synchronous", user)
		}
		wantText(t, fmt.Sprint(got.Risks), risk)
		wantText(t, fmt.Sprint(got.Risks), "group_replication_consistency=EVENTUAL")
	}
}
