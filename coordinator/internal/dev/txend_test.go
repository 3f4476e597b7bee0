package dev

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/bench/careless"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// The transactions are those that release d8093132 left half posted. Ann's home is east, and Eve's is west.
func TestTxEndEndsAHalfPostedTransaction(t *testing.T) {
	t.Setenv("LOCKSTEP_SKIP_COMMIT_CHECKS", "true")
	r := startCarelessRun(t, false)
	credits, points := r.Services[0], r.Services[1]
	send := func(service careless.Service, verb, gid string, branches ...careless.Branch) {
		t.Helper()
		r.await(verb+" of "+gid+" is answered", func() string {
			if status, answer := r.Call(r.t.Context(), "east", &careless.Script{Service: service}, careless.Call{Verb: verb, Gid: gid, Branches: branches}); status != 200 {
				return answer
			}
			return ""
		})
	}
	execute := func(gid string, amount int, mistake func(debit, credit *careless.Branch)) {
		debit, credit := credits.Branch("debit", "spend", "ann", amount), credits.Branch("credit", "earn", "eve", amount)
		mistake(&debit, &credit)
		send(credits, "execute", gid, debit, credit)
	}
	commitWithoutDebit := func(gid, payer, payee string, amount int) {
		credit := points.Branch("credit", "award", payee, amount)
		send(points, "begin", gid, points.Branch("debit", "send", payer, amount), credit)
		send(points, "try", gid, credit)
		send(points, "commit", gid)
	}
	run := func(succeeds bool, want string, args ...string) {
		t.Helper()
		if out, err := r.operate(args...); (err == nil) != succeeds || !strings.Contains(fmt.Sprint(out, err), want) {
			t.Fatalf("%q: %s %v, want %q", args, out, err, want)
		}
	}
	end := func(succeeds bool, want string, args ...string) {
		t.Helper()
		run(succeeds, want, append([]string{"tx", "end", "--reason", "test"}, args...)...)
	}
	misspell := func(_, credit *careless.Branch) {
		credit.Confirm = strings.Replace(credit.Confirm, "confirm", "comfirm", 1)
	}
	execute("{ann}typo", 1, misspell)
	execute("{eve}other", 2, func(debit, credit *careless.Branch) { credit.Confirm = debit.Confirm })
	execute("{ann}swapped", 4, func(debit, _ *careless.Branch) { debit.Confirm, debit.Cancel = debit.Cancel, debit.Confirm })
	execute("{ann}refund", 8, misspell)
	execute("{eve}file", 16, misspell)
	commitWithoutDebit("{ann}untried", "ann", "eve", 32)
	commitWithoutDebit("{ann}unfunded", "bob", "dan", 3*careless.Opening)
	spent := []careless.Branch{points.Branch("debit", "send", "dan", 2*careless.Opening), points.Branch("credit", "award", "joe", 2*careless.Opening)}
	r.await("dan has the unfunded credit", func() string {
		if _, balances := r.Send(r.t.Context(), http.MethodGet, points.URLs["east"]+"/balances", nil); !strings.Contains(balances, `"dan":4000000`) {
			return balances
		}
		return ""
	})
	send(points, "execute", "{dan}spent", spent...)

	end(false, "add --post", "{ann}typo")
	end(false, "--url goes only with --post", "{ann}typo", "--void", "--url", "lockstep://credits/earn/confirm")
	end(false, "go only with --void", "{ann}typo", "--post", "--no-compensation")
	anyHost := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer anyHost.Close()
	for _, gid := range []string{"{ann}typo", "{ann}untried"} {
		end(false, "belongs to the replicated participant", gid, "--post", "--url", anyHost.URL+"/earn/confirm")
	}
	end(false, "belongs to the replicated participant", "{ann}typo", "--post", "--url", "lockstep://points/award/confirm")
	end(false, "is the cancel address", "{ann}typo", "--post", "--url", "lockstep://credits/earn/cancel")
	end(true, "would send", "{ann}swapped", "--post", "--url", "lockstep://credits/spend/confirm", "--dry-run")
	end(true, "would send the confirm of branch \"credit\" to lockstep://credits/earn/confirm", "{ann}typo", "--post", "--dry-run")
	for _, gid := range []string{"{ann}typo", "{eve}other", "{ann}swapped", "{ann}untried", "{ann}typo"} {
		end(true, fmt.Sprintf("read back: branch \"credit\" of %q is posted in east and west", gid), gid, "--post")
	}
	end(false, "no pending call", "{ann}typo", "--void")
	end(false, "cannot be voided", "{ann}refund", "--void", "--branch", "debit")
	// A failover blocks an account that lacks a committed branch.
	blocks := credits.URLs["west"] + "/lockstep/blocks"
	block := map[string]any{"slot": slot.Of("eve"), "epoch": 102, "gid": "{ann}refund", "branch": "credit", "path": "/earn/confirm", "payload": []byte(`{"user":"eve","amount":8}`)}
	body, err := json.Marshal(block)
	noError(t, err)
	if status, answer := r.Send(r.t.Context(), http.MethodPost, blocks, body); status != http.StatusOK {
		t.Fatal(answer)
	}
	for range 2 {
		end(true, `branch "credit" of "{ann}refund-compensation-1" is posted in east and west`, "{ann}refund", "--void")
	}
	if _, answer := r.Send(r.t.Context(), http.MethodGet, blocks, nil); strings.Contains(answer, "eve") {
		t.Errorf("the account is still blocked: %s", answer)
	}
	end(false, "it has a void branch", "{ann}refund", "--post")
	run(true, "void", "tx", "show", "{ann}refund", "--region", "west")

	file := filepath.Join(t.TempDir(), "compensation.json")
	const earn = "lockstep://credits/earn"
	noError(t, os.WriteFile(file, fmt.Appendf(nil, `{"branches":[{"id":"1","try_url":"%[1]s/try","confirm_url":"%[1]s/confirm","cancel_url":"%[1]s/cancel","payload":{"user":"kim","amount":16}}]}`, earn), 0o600))
	end(true, "has ended", "{eve}file", "--void", "--compensation", file, "--region", "east")

	end(false, "below_min", "{ann}unfunded", "--post")
	end(false, "stays stopped and listed", "{ann}unfunded", "--void")
	run(true, "{ann}unfunded-compensation-1", "tx", "list", "--status", "stopped")
	back := []careless.Branch{points.Branch("debit", "send", "joe", 2*careless.Opening), points.Branch("credit", "award", "dan", 2*careless.Opening)}
	send(points, "execute", "{joe}back", back...)
	r.await("the compensation commits", func() string {
		if out, err := r.operate("tx", "end", "{ann}unfunded", "--void", "--reason", "test"); err != nil {
			return fmt.Sprint(out, err)
		}
		return ""
	})

	changes := map[string]int64{"credits ann": -23, "credits eve": 7, "credits kim": 16, "points ann": -32, "points eve": 32}
	r.awaitLevel(changes)
	r.loseEast()
	r.returnEast()
	r.awaitLevel(changes)
}
