package drift

import (
	"bytes"
	"encoding/json"
	"errors"
	"net/http"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/region/arbiter/arbitertest"
	"github.com/lockstep-tx/lockstep/region/journal/sample"
	"github.com/lockstep-tx/lockstep/region/reconcile"
)

func (w *world) debits(account string) (pending, posted int64) {
	w.t.Helper()
	if err := w.db.QueryRow("SELECT debits_pending, debits_posted FROM ledger_account WHERE id = '"+account+"' AND shard = 0").Scan(&pending, &posted); err != nil {
		w.t.Fatal(err)
	}
	return pending, posted
}

// decide writes down the decision of a transaction in which eve pays 700.
func (w *world) decide(gid string, abort bool) {
	w.t.Helper()
	row := w.maker.Row(sample.Payment{Gid: txn.Gid(gid), BegunAt: begin, Decided: true, Abort: abort, Branches: []txn.Branch{{ID: "01",
		Confirm: "lockstep://wallets/wallet/pay/confirm", Cancel: "lockstep://wallets/wallet/pay/cancel", Account: "eve", Payload: payload("eve", 700)}}})
	if err := w.j.Append(w.t.Context(), []engine.Row{row}); err != nil {
		w.t.Fatal(err)
	}
}

// TestALostHoldsMoneyStaysHeld: the row of an open hold is lost, and the counters are right. To set them would let the payer spend the
// money before the confirm comes. Once the transaction is decided the hold is made again, and ends as every other.
func TestALostHoldsMoneyStaysHeld(t *testing.T) {
	t.Parallel()
	a, _ := arbitertest.Start(t)
	for kind := range databases {
		for _, op := range []string{"confirm", "cancel"} {
			t.Run(kind+"/"+op, func(t *testing.T) { lacksHold(t, newWorld(t, kind, a), op) })
		}
	}
}

func lacksHold(t *testing.T, w *world, op string) {
	gid := w.gid()
	w.live[gid] = true
	pending, posted := w.debits("eve")
	w.call("wallet/pay", "try", gid, "01", "eve", 700)
	held := w.balances()
	w.exec("DELETE FROM ledger_transfer WHERE id = '" + gid + ":01'")
	found := w.later()
	w.apply(found)
	if w.balances() != held {
		t.Fatalf("the money was let go before the decision:\n%s\ninstead of\n%s", w.balances(), held)
	}
	if len(found) != 2 || !strings.Contains(found[0].Text, gid) {
		t.Fatalf("%s", text(found))
	}

	w.decide(gid, op == "cancel")
	if plan := reconcile.Plan(w.later()); len(plan) != 1 || plan[0].Class != reconcile.EffectMissing || plan[0].Gid != gid {
		t.Fatalf("%s", text(plan))
	}
	w.apply(w.later())
	if again := w.later(); len(again) != 0 || w.balances() != held {
		t.Fatalf("after the repair: %s\n%s\ninstead of\n%s", text(again), w.balances(), held)
	}
	for range 2 {
		if status, said := w.tell("wallet/pay", op, gid, "01", "eve", 700, epoch); status != http.StatusOK {
			t.Fatalf("%s: %d %s", op, status, said)
		}
	}
	want := [2]int64{pending, posted}
	if op == "confirm" {
		want[1] += 700
	}
	if pending, posted = w.debits("eve"); want != [2]int64{pending, posted} {
		t.Errorf("after the %s eve has debits of %d pending and %d posted, not %v", op, pending, posted, want)
	}
	w.sound()
}

// TestAPendingCounterIsSetWhereNoHoldIsLost (D06): open holds that are there prove what is pending.
func TestAPendingCounterIsSetWhereNoHoldIsLost(t *testing.T) {
	t.Parallel()
	a, _ := arbitertest.Start(t)
	for kind := range databases {
		t.Run(kind, func(t *testing.T) {
			w := newWorld(t, kind, a)
			right := w.balances()
			w.exec("UPDATE ledger_account SET debits_pending = debits_pending + 700 WHERE id = 'eve'")
			if w.apply(w.later()); w.balances() != right {
				t.Errorf("%s\ninstead of\n%s", w.balances(), right)
			}
			w.sound()
		})
	}
}

// TestAPendingCounterIsNotSetByMoreThanWasFound: a hold is lost between the look and the repair.
func TestAPendingCounterIsNotSetByMoreThanWasFound(t *testing.T) {
	t.Parallel()
	for kind := range databases {
		t.Run(kind, func(t *testing.T) {
			a, _ := arbitertest.Start(t) // it keeps what was refused
			w := newWorld(t, kind, a)
			w.exec("UPDATE ledger_account SET debits_pending = debits_pending + 700 WHERE id = 'eve'")
			found := w.later()
			plan := reconcile.Plan(found)
			w.exec("DELETE FROM ledger_transfer WHERE debit = 'eve' AND state = 'pending'")
			spoiled := w.balances()
			if len(plan) != 1 {
				t.Fatalf("found is %s", text(found))
			}
			if err := w.rec.Apply(t.Context(), a, &plan[0], w.now()); !errors.Is(err, reconcile.ErrRefused) || w.balances() != spoiled {
				t.Errorf("%v: %s", err, w.balances())
			}
		})
	}
}

// TestATryIsNotDoneAgainWithoutProofOfItsHold: a try may do more than hold. Where no counter holds its money it is a person's.
func TestATryIsNotDoneAgainWithoutProofOfItsHold(t *testing.T) {
	t.Parallel()
	a, _ := arbitertest.Start(t)
	w := newWorld(t, "sqlite", a)
	gid := w.gid()
	w.live[gid] = true
	w.call("wallet/pay", "try", gid, "01", "eve", 700)
	w.exec("DELETE FROM ledger_transfer WHERE id = '"+gid+":01'", "UPDATE ledger_account SET debits_pending = debits_pending - 100 WHERE id = 'eve'")
	w.decide(gid, false)
	if found := w.later(); len(found) != 2 || len(reconcile.Plan(found)) != 0 || !strings.Contains(found[0].Text, gid) {
		t.Errorf("%s", text(found))
	}
}

// TestATryIsNotDoneAgainBehindAConfirm: the books have lost a branch that was confirmed. A hold would be one that nobody ends.
func TestATryIsNotDoneAgainBehindAConfirm(t *testing.T) {
	t.Parallel()
	a, _ := arbitertest.Start(t)
	w := newWorld(t, "sqlite", a)
	gid := w.gid()
	w.call("wallet/pay", "try", gid, "01", "eve", 700)
	w.call("wallet/pay", "confirm", gid, "01", "eve", 700)
	w.exec("DELETE FROM ledger_transfer WHERE id = '" + gid + ":01'")
	body, err := json.Marshal(branch.Restore{BranchKey: barrier.BranchKey{Gid: gid, Branch: "01"}, Op: barrier.OpTry, What: branch.RestoreEffect, Path: "/wallet/pay/confirm", Payload: payload("eve", 700)})
	if err != nil {
		t.Fatal(err)
	}
	resp, err := http.Post(w.url+"/lockstep/restore", "application/json", bytes.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	var out branch.Restored
	if err := json.NewDecoder(resp.Body).Decode(&out); err != nil || resp.StatusCode != http.StatusOK || out.Restored {
		t.Errorf("%s: %+v, %v", resp.Status, out, err)
	}
}
