package main

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/failover"
	"github.com/lockstep-tx/lockstep/region/reconcile"
)

// regionRunbooks sets up each page's incident and lists the expected result of each of its commands.
// The arbiter is real; coordinators and participants are mocks. At the start only west answers.
var regionRunbooks = map[string]func(w *world, r *runbook){
	"region-lost": func(w *world, r *runbook) {
		w.status("west", `{"arbiter_ms": 5, "origins": [{"region": "east", "heard_ms": 60000}]}`)
		w.answer("GET /v1/transactions", `{"transactions":[]}`)
		w.looked("east", "west")
		r.values["30s"] = "1ms"
		r.expect("region watch", exitOK, "next: lockstep region failover")
		plan := r.expect("region failover", exitOK, "--plan ")
		r.values["HASH"] = strings.TrimPrefix(regexp.MustCompile(`--plan \w+`).FindString(plan), "--plan ")
		w.busy.Store(true)
		r.expect("region failover", exitFailure, "next: lockstep region resume")
		w.busy.Store(false)
		w.expect("region resume", exitOK, "512 slots")
		r.expect("region status", exitOK, "CRITICAL: the at-risk policy of 512 slots from east is block")
		w.expect("region verify", exitOK)
		w.expect("drift run --without east --reason TICKET", exitOK, "LEFT OUT: region east")
	},
	// The chaos scenarios O5 run both commands to their end against real processes.
	"region-returned": func(w *world, r *runbook) {
		w.must(taking("--slots", "0-9")...)
		w.expect("region recover east --reason TICKET --wait 1ms", exitFailure, "does not answer and still owns 507 slots")
		w.status("east", `{"arbiter_ms": 5}`)
		if out := w.must("region", "status"); strings.Contains(out, "lacks its transaction records") {
			w.t.Errorf("east has its records:\n%s", out)
		}
		w.status("east", `{"arbiter_ms": 5, "store_empty": true}`)
		w.expect("region status", exitOK, "lacks its transaction records", "cannot tell whether its original disks still exist", "recover it with --disks-lost")
		r.expect("region recover", exitFailure, "LOST WINDOW", "nothing was given up", "--disks-lost --confirm-region east", "restored a backup or started on empty disks, add --disks-lost")
		w.expect("region recover east --reason TICKET --disks-lost --confirm-region west", exitFailure, "--confirm-region: repeat")
		w.expect("region recover north --reason TICKET", exitUsage, "north")
		w.expect("region status", exitOK, "5 by force")
		r.commands[0] += " --wait 1ms"
		r.expect("region recover", exitFailure, "Slots: 0,2,4,6,8", "no progress")
		w.expect("region history", exitOK, "east: LOST WINDOW")
		w.expect("region failback --from west --to east", exitFailure, "ok   loss", "FAIL catch-up")
	},
	// e2e's TestOutdatedStoresServeNothingUntilTheRegionIsRecovered runs the command to its end.
	"stores-refused": func(w *world, r *runbook) {
		refused := arbiter.Row{Key: "east-1", Value: []byte(`{"region":"east","member":"east-1","address":"host:1","cause":"its etcd is empty","clusters":1}`)}
		if _, err := w.arbiter.Put(w.t.Context(), "stores-refused", refused); err != nil {
			w.t.Fatal(err)
		}
		w.expect("region status", exitOK, "east at host:1 serves nothing, because its etcd is empty", "stores-refused.md", "; add --disks-lost --confirm-region east only if")
		w.expect("region recover east --reason TICKET", exitFailure, "nothing was given up", "--disks-lost --confirm-region east")
		w.expect("region policy --require-approval", exitOK)
		r.expect("region recover", exitFailure, "failing 512 slots over to west", "two authenticated admins")
	},
	// e2e's TestAPaymentDatabaseThatIsRestoredForeignOrEmptyMovesNoMoney recovers real databases.
	"participant-database": func(w *world, r *runbook) {
		w.healthy()
		answers := make(chan string, 2)
		answers <- `{"stopped": "the journal has dropped 2 payloads", "needs_consent": true}`
		answers <- `{"step": "the database is recovered", "done": true}`
		close(answers)
		w.admin["east"].HandleFunc("POST /v1/region/participant-stores/recover", func(rw http.ResponseWriter, _ *http.Request) { fmt.Fprint(rw, <-answers) })
		w.expect("participant recover --region east --reason TICKET", exitFailure, "dropped 2 payloads", "recover wallet --context", "--region east", "--accept-loss")
		r.expect("participant recover", exitOK, "wallet: the database is recovered")
		r.expect("drift verify", exitOK)
		r.values["BACKUP"], r.values["DUMP"] = walletBackup(w.t), filepath.Join(w.t.TempDir(), "wallet.sql")
		r.expect("backup extract", exitOK, "participant-wallet.dump", "has the data of wallet", "next: mysql ")
		if dump, err := os.ReadFile(r.values["DUMP"]); err != nil || string(dump) != walletDump {
			w.t.Errorf("the extracted dump is %q: %v", dump, err)
		}
	},
	"arbiter-lost": func(w *world, r *runbook) {
		w.healthy()
		w.answer("GET /v1/region/epochs", `{}`)
		r.expect("arbiter --help", exitOK, "--cluster")
		r.expect("region restored", exitOK, "nothing was written")
		r.expect("region restored", exitOK)
		r.expect("region verify", exitOK)
	},
	"alerts": func(w *world, r *runbook) {
		w.healthy()
		w.answer("GET /v1/transactions", `{"transactions":[{"gid":"order-1"}]}`)
		r.values["ADMIN"] = r.values["WEST"]
		r.expect("region status", exitOK)
		r.expect("region verify", exitOK)
		r.expect("tx list --stuck", exitOK, "order-1")
		r.expect("drift list", exitOK)
		r.expect("drift verify", exitOK)
		r.expect("drift run", exitOK, "0 findings")
	},
	"etcd-full": func(w *world, r *runbook) {
		w.healthy()
		r.expect("region verify", exitOK)
	},
	"arbiter-full": func(w *world, r *runbook) {
		r.expect("region status", exitOK)
		r.expect("arbiter --help", exitOK, "--quota")
		w.healthy()
		r.expect("region verify", exitOK)
	},
	"in-doubt": func(w *world, r *runbook) {
		w.answer("GET /v1/transactions", `{"transactions":[{"gid":"GID","status":"in-doubt"}]}`)
		w.answer("GET /v1/transaction", `{"gid":"GID","status":"in-doubt"}`)
		w.answer("POST /v1/transaction/resolve", `{"gid":"GID","status":"committing"}`)
		r.expect("tx list", exitOK, "in-doubt")
		r.expect("tx show", exitOK, "in-doubt")
		r.expect("tx resolve GID --commit", exitOK)
		r.expect("tx resolve GID --abort", exitOK)
	},
	"divergence": func(w *world, r *runbook) {
		w.must(taking()...)
		w.diverge()
		w.answer("GET /v1/region/divergence/postings", `{"postings":[{"branch":"01","participant":"wallet","region":"west","found":"cancelled"}]}`)
		w.answer("POST /v1/region/divergence/postings", `{"error":"its barrier rows have been cleaned","manual":true}`)
		r.expect("region divergence", exitOK, "order-7", "order-8")
		r.expect("region divergence post --dry-run", exitOK, "branch 01 at wallet in west: found cancelled", "nothing was written")
		// The chaos scenarios O5 run a successful settlement against real processes.
		r.expect("region divergence post", exitFailure, "order-8: FAILED TO POST: its barrier rows")
		w.expect("region divergence post", exitUsage, "--reason")
		w.expect("region divergence --gid order-8", exitUsage, "belong to region divergence post")
		// The released spelling does the same.
		w.expect("region divergence --settle", exitUsage, "--reason")
		w.expect("region divergence --settle --dry-run --who ann", exitOK, "found cancelled", "nothing was written", "next: lockstep region divergence post")
		w.expect("region divergence settle order-7 --text T-1 --dry-run", exitFailure, "nothing was noted")
	},
	"drift-quarantined": func(w *world, r *runbook) {
		w.healthy()
		first, second := w.finding(reconcile.SetBack, "order-1"), w.finding(reconcile.SetBack, "order-2")
		w.finding(reconcile.SetBack, "order-3")
		r.values["ID"] = first
		r.expect("drift list", exitOK, first, second)
		r.expect("drift plan", exitOK)
		r.expect("drift show", exitOK, "quarantined")
		r.expect("drift decide", exitOK, "nothing was")
		r.expect("drift decide", exitOK, "repaired")
		r.expect("drift apply", exitOK)
		r.values["ID"] = second
		r.expect("drift decide", exitOK, "2 findings")
		r.expect("drift decide", exitOK, "2 of 2")
		r.expect("drift verify", exitOK)
		r.expect("region history", exitOK, "TICKET")
	},
	"link-down": func(w *world, r *runbook) {
		w.healthy()
		w.status("west", `{"arbiter_ms": 5, "origins": [{"region": "east", "heard_ms": 60000}]}`)
		r.expect("region verify", exitFailure, "FAIL west hears east")
		w.status("west", calm)
		r.expect("region verify", exitOK)
		r.expect("drift run", exitOK, "0 findings")
	},
	"slot-stopped": func(w *world, r *runbook) {
		w.healthy()
		w.status("west", `{"arbiter_ms": 5, "origins": [{"region": "east", "stopped": [{"slot": 8, "applied": 41, "reason": "no event"}]}]}`)
		w.answer("GET /v1/transaction", `{"gid":"GID","status":"committed"}`)
		w.answer("POST /v1/region/unstop", `{"was_stopped": true}`)
		r.expect("region status", exitOK, `"stopped"`)
		r.expect("tx show", exitOK, "committed")
		r.expect("tx show", exitOK, "committed")
		r.expect("drift run", exitOK)
		r.expect("drift plan", exitOK)
		r.expect("drift apply", exitOK)
		r.expect("region unstop", exitOK, "from event 42")
	},
	"handover-stuck": func(w *world, r *runbook) {
		w.healthy()
		interrupted := func(id string, slot int) {
			plan := failover.Plan{ID: id, Kind: failover.Handover, From: "east", To: "west", Slots: []int{slot}, Batch: 1, DeadlineMillis: 60_000, Who: "test"}
			if err := w.conductor().Start(w.t.Context(), plan, time.Now()); err != nil {
				w.t.Fatal(err)
			}
		}
		interrupted("first", 0)
		r.expect("region resume", exitOK, "1 slots moved")
		r.expect("drift run", exitOK)
		r.expect("drift plan", exitOK)
		interrupted("second", 2)
		r.expect("region abort", exitFailure, "handover second: aborted")
		r.expect("region verify", exitOK)
		r.expect("region history", exitOK, "abort")
	},
}

// TestTheRunbooksOfRegionsRun runs every command of these runbooks as written. Each page names the wrong command first.
func TestTheRunbooksOfRegionsRun(t *testing.T) {
	t.Parallel()
	pages, err := filepath.Glob(filepath.Join(runbookDir, "*.md"))
	if err != nil || len(pages) != len(regionRunbooks)+3 { // TestTheDayEndRunbookRuns has one, and e2e's TestRegionsAreAddedAndRemovedUnderLoad two
		t.Fatalf("every runbook needs a test: found %v, %v", pages, err)
	}
	for page, follow := range regionRunbooks {
		t.Run(page, func(t *testing.T) {
			t.Parallel()
			w, r := left(t), openRunbook(t, page)
			if !strings.HasPrefix(r.warning, "**Do not ") || !strings.Contains(r.warning, "`lockstep ") && !strings.Contains(r.warning, "empty disks") {
				t.Error("it does not begin with the wrong command")
			}
			r.values = w.placeholders()
			follow(w, r)
		})
	}
}

// placeholders returns this world's regions file and admin addresses, by their names in the runbooks.
func (w *world) placeholders() map[string]string {
	w.t.Helper()
	raw, err := os.ReadFile(w.file)
	if err != nil {
		w.t.Fatal(err)
	}
	values := map[string]string{"FILE": w.file}
	for _, m := range regexp.MustCompile(`(\w+): \{grpc: \["[^"]+"\], admin: \["http://([^"]+)"`).FindAllStringSubmatch(string(raw), -1) {
		values[strings.ToUpper(m[1])] = m[2]
	}
	return values
}

// answer makes both regions answer a route with body.
func (w *world) answer(route, body string) {
	for _, mux := range w.admin {
		mux.HandleFunc(route, func(rw http.ResponseWriter, _ *http.Request) { fmt.Fprint(rw, body) })
	}
}

// healthy brings both regions up, with empty journals and no participant that blocks a handover.
func (w *world) healthy() {
	w.must("participant", "rm", "points")
	w.lives(w.t)
	w.looked("east", "west")
}

// finding stores a quarantined finding and returns its id.
func (w *world) finding(class reconcile.Class, gid string) string {
	w.t.Helper()
	f := reconcile.Finding{Class: class, Region: "east", Participant: "wallet", Gid: gid, Branch: "01", Text: "needs review",
		Evidence: []byte(`{"resend":{"path":"/pay/confirm"}}`)}
	saved, err := reconcile.Save(w.t.Context(), w.arbiter, []reconcile.Finding{f}, time.Now())
	if err != nil {
		w.t.Fatal(err)
	}
	return saved[0].ID
}
