//go:build servers && infra

package javatest

import (
	"cmp"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/proc"
	"github.com/lockstep-tx/lockstep/chaos/seed"
	"github.com/lockstep-tx/lockstep/coordinator/bench/build"
)

// exampleRegions is two regions with the Java example as their participant.
type exampleRegions struct {
	*proc.Deployment
	t *testing.T
}

func startExampleRegions(t *testing.T, placement, serverVariable string) exampleRegions {
	t.Helper()
	bin, err := build.Programs("")
	must(t, err)
	participant, err := proc.Load(project + "/example/topology.yaml")
	must(t, err)
	participant.Placement = placement
	config := proc.Config{Dir: t.TempDir(), Bin: bin, Participant: participant, Now: func() int64 { return time.Now().UnixNano() }}
	for i := range config.Wallets {
		config.Wallets[i], config.Barriers[i] = database(t, serverVariable)
	}
	d, err := proc.New(t.Context(), config)
	t.Cleanup(func() { must(t, d.Close()) })
	must(t, err)
	return exampleRegions{d, t}
}

// pay moves an amount from the first account of east to that of west, and returns the coordinator's response.
func (d exampleRegions) pay(gid string, amount int64) string {
	east, west := d.Regions[0], d.Regions[1]
	branch := func(name, account string) string {
		return fmt.Sprintf(`{"id":"%s","try_url":"%s/%[1]s/try","confirm_url":"%[2]s/%[1]s/confirm","cancel_url":"%[2]s/%[1]s/cancel","payload":%[3]s}`,
			name, east.Tap.URL(), d.Body(account, amount))
	}
	payment := `{"gid":"` + gid + `","wait":"WAIT_FINISHED","branches":[` + branch("debit", east.Accounts[0]) + "," + branch("credit", west.Accounts[0]) + "]}"
	return request(d.t, http.DefaultClient, "http://"+east.HTTP[0]+"/lockstep.v1.Coordinator/Execute", payment)
}

// awaitOutput repeats a command until its output has a text.
func (d exampleRegions) awaitOutput(want string, args ...string) string {
	d.t.Helper()
	for deadline := time.Now().Add(20 * time.Second); ; time.Sleep(200 * time.Millisecond) {
		out, err := d.Tool(d.t.Context(), append(args, "--context", d.Regions[0].File)...)
		if strings.Contains(out, want) {
			return out
		} else if time.Now().After(deadline) {
			d.t.Fatalf("%v did not report %q: %v\n%s", args, want, err, out)
		}
	}
}

func TestARestoredDatabaseIsRefusedAndRecovered(t *testing.T) {
	for placement, server := range map[string]string{"shared": "LOCKSTEP_TEST_POSTGRES_URL", "pinned": "LOCKSTEP_TEST_MYSQL_URL"} {
		t.Run(placement, func(t *testing.T) { restoreAndRecover(t, startExampleRegions(t, placement, server)) })
	}
}

func restoreAndRecover(t *testing.T, d exampleRegions) {
	east := d.Regions[0]
	payer, payee := east.Accounts[0], d.Regions[1].Accounts[0]
	db, _, err := seed.Open(t.Context(), east.DB)
	must(t, err)
	t.Cleanup(func() { must(t, db.Close()) })
	schema := cmp.Or(east.Barrier, "dtm_barrier") + "."
	eachTable := func(statements ...string) {
		for _, table := range []string{"account", schema + "barrier", schema + "lockstep_open_try", schema + "lockstep_touched", schema + "lockstep_store"} {
			for _, statement := range statements {
				_, err := db.ExecContext(t.Context(), strings.ReplaceAll(statement, "$", table))
				must(t, err)
			}
		}
	}
	wantPhase := func(gid string, amount int64, phase string) {
		if out := d.pay(gid, amount); !strings.Contains(out, phase) {
			t.Fatalf("%s is not %s: %s", gid, phase, out)
		}
	}
	recovery := []string{"participant", "recover", "--region", east.Name, "--reason", "test"}
	d.awaitOutput("is the registered one, and current", recovery...)
	before, err := d.Balances(t.Context())
	must(t, err)

	wantPhase("in-the-backup", 5, "PHASE_COMMITTED")
	eachTable("CREATE TABLE $_backup AS SELECT * FROM $")
	wantPhase("after-the-backup", before[payer]-6, "PHASE_COMMITTED")
	east.Wallet.Kill()
	eachTable("DELETE FROM $", "INSERT INTO $ SELECT * FROM $_backup")
	must(t, east.Wallet.Start(t.Context()))

	d.awaitOutput("its database lacks commits", "region", "status")
	status, body, err := proc.Send(t.Context(), http.MethodPost, east.Tap.URL()+"/debit/try?gid=client&branch_id=1&op=try&trans_type=tcc", nil, d.Body(payer, 2))
	if err != nil || status != http.StatusServiceUnavailable {
		t.Fatalf("a try on the restored database got %d %s, %v", status, body, err)
	}
	d.awaitOutput("the database is recovered", recovery...)
	wantPhase("spent-twice", 2, "PHASE_ABORTED")
	wantPhase("the-rest", 1, "PHASE_COMMITTED")
	after, err := d.Balances(t.Context())
	must(t, err)
	if after[payer] != 0 || after[payee] != before[payee]+before[payer] {
		t.Errorf("the balances went from %d and %d to %d and %d", before[payer], before[payee], after[payer], after[payee])
	}
}
