package drift

import (
	"context"
	"errors"
	"math/rand/v2"
	"net/http"
	"slices"
	"testing"

	"github.com/lockstep-tx/lockstep/chaos/seed"
	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/arbiter/arbitertest"
	"github.com/lockstep-tx/lockstep/region/journal/sample"
	"github.com/lockstep-tx/lockstep/region/reconcile"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// later looks at a window in which nothing has finished.
func (w *world) later() []reconcile.Finding {
	w.t.Helper()
	rep, err := w.rec.Detect(w.t.Context(), begin+100_000, begin+1_000_000)
	if err != nil || len(rep.Skipped) > 0 || rep.Books != 1 {
		w.t.Fatalf("it has not looked: %+v, %v", rep, err)
	}
	found, err := reconcile.Save(w.t.Context(), w.arbiter, rep.Findings, w.now())
	if err != nil {
		w.t.Fatal(err)
	}
	return found
}

// TestAHoldThatAnEndedTransactionHasLeftOpenIsFoundInAnyWindow: a participant that was set back to a backup has holds open again of
// transactions that ended long ago. That they are open is the only trace.
func TestAHoldThatAnEndedTransactionHasLeftOpenIsFoundInAnyWindow(t *testing.T) {
	t.Parallel()
	a, _ := arbitertest.Start(t)
	for class, at := range map[seed.Class]func(*world) seed.Target{
		seed.D01: func(w *world) seed.Target { return w.committed[2] }, seed.D02: func(w *world) seed.Target { return w.aborted[2] },
	} {
		w := newWorld(t, "sqlite", a)
		if found := w.later(); len(found) != 0 {
			t.Fatalf("before anything was planted: %s", text(found))
		}
		before := w.whole()
		w.plant(class, at(w), rand.New(rand.NewPCG(1, 1)))
		found := w.later()
		if len(found) != 1 || found[0].Class != reconcile.Class(class) || found[0].Gid != at(w).Gid {
			t.Fatalf("%s: %s", class, text(found))
		}
		w.apply(found)
		if again := w.later(); len(again) != 0 || w.whole() != before {
			t.Errorf("%s: after the repair: %s", class, text(again))
		}

		// Where only the outcome is kept a person ends the hold, and only as it was decided.
		w.plant(class, at(w), rand.New(rand.NewPCG(1, 1)))
		if _, err := w.j.Trim(t.Context(), begin+50_000, 0, 1000); err != nil {
			t.Fatal(err)
		}
		found = w.later()
		want := map[seed.Class]string{seed.D01: reconcile.Confirm, seed.D02: reconcile.Cancel}[class]
		if len(found) != 1 || !slices.Equal(found[0].Options(), []string{reconcile.Accept, want}) {
			t.Fatalf("%s: %s", class, text(found))
		}
		if err := w.rec.Decide(t.Context(), a, &found[0], reconcile.Decision{What: want, Reason: "as decided", Who: "ann"}); err != nil {
			t.Fatal(err)
		}
		if again := w.later(); len(again) != 0 || w.whole() != before {
			t.Errorf("%s: after the decision: %s", class, text(again))
		}
	}
}

// TestADecisionThatNobodyDrivesIsFound (D14): the journal has the decision, the store has no record. Where the chain does not prove
// the decision it waits for a person, who can end its holds as it was decided.
func TestADecisionThatNobodyDrivesIsFound(t *testing.T) {
	t.Parallel()
	a, _ := arbitertest.Start(t)
	w := newWorld(t, "sqlite", a)
	hold := func(proven bool) string {
		gid := w.gid()
		w.live[gid] = true
		w.call("wallet/pay", "try", gid, "01", "ann", 700)
		row := w.maker.Row(sample.Payment{Gid: txn.Gid(gid), BegunAt: begin, Decided: true})
		if !proven {
			row.Decision.Chain[0]++
		}
		if err := w.j.Append(t.Context(), []engine.Row{row}); err != nil {
			t.Fatal(err)
		}
		return gid
	}
	sound, altered := hold(true), hold(false)
	if found := w.later(); len(found) != 0 {
		t.Fatalf("while both are driven: %s", text(found))
	}
	w.live[sound], w.live[altered] = false, false
	found := w.later()
	if len(found) != 2 {
		t.Fatalf("%s", text(found))
	}
	for i := range found {
		f := &found[i]
		if f.Class != reconcile.TxMissing || (f.Repair != "") != (f.Gid == sound) || (f.Status == reconcile.Quarantined) != (f.Gid == altered) {
			t.Errorf("%s", text(f))
		}
		if f.Gid == sound {
			continue
		}
		if !slices.Equal(f.Options(), []string{reconcile.Accept, reconcile.Confirm}) {
			t.Errorf("%v of a commit", f.Options())
		}
		if err := w.rec.Decide(t.Context(), a, f, reconcile.Decision{What: reconcile.Confirm, Reason: "the client was told so", Who: "ann"}); err != nil {
			t.Fatal(err)
		}
	}
	// Its hold has ended; the transaction has not.
	if found := w.later(); len(found) != 2 || found[0].Gid != sound || found[1].Gid != altered || found[1].Branch != "" {
		t.Errorf("after the decision: %s", text(found))
	}
	w.sound()
}

// TestADecisionThatNoHoldTellsOfIsFound (D14): what is left of the transaction is a message, or a branch of whose participant nobody sees
// books.
func TestADecisionThatNoHoldTellsOfIsFound(t *testing.T) {
	t.Parallel()
	a, _ := arbitertest.Start(t)
	for kind := range databases {
		t.Run(kind, func(t *testing.T) { forgottenAt(t, newWorld(t, kind, a)) })
	}
}

func forgottenAt(t *testing.T, w *world) {
	decide := func(proven bool) string {
		row := w.maker.Row(sample.Payment{Gid: txn.Gid(w.gid()), BegunAt: begin, Decided: true})
		if !proven {
			row.Decision.Chain[0]++
		}
		if err := w.j.Append(t.Context(), []engine.Row{row}); err != nil {
			t.Fatal(err)
		}
		w.live[string(row.Gid)] = true
		return string(row.Gid)
	}
	sound, altered := decide(true), decide(false)
	if found := w.later(); len(found) != 0 {
		t.Fatalf("while both are driven: %s", text(found))
	}
	w.live[sound], w.live[altered] = false, false
	found := w.later()
	if len(found) != 2 {
		t.Fatalf("%s", text(found))
	}
	for i := range found {
		if f := &found[i]; f.Class != reconcile.TxMissing || f.Region != "east" || (f.Repair != "") != (f.Gid == sound) || (f.Status == reconcile.Quarantined) != (f.Gid == altered) {
			t.Errorf("%s", text(f))
		}
	}
	w.mux.HandleFunc("POST /v1/transaction/retry", func(_ http.ResponseWriter, r *http.Request) { w.live[r.URL.Query().Get("gid")] = true })
	w.apply(found)
	if found := w.later(); len(found) != 1 || found[0].Gid != altered {
		t.Errorf("after the repair: %s", text(found))
	}
}

// TestAHoldOfABranchThatItsTransactionDoesNotHaveIsFound: the transaction has ended without it, so that nobody ever ends the hold. A person
// lets it go.
func TestAHoldOfABranchThatItsTransactionDoesNotHaveIsFound(t *testing.T) {
	t.Parallel()
	a, _ := arbitertest.Start(t)
	for _, commit := range []bool{true, false} {
		w := newWorld(t, "sqlite", a)
		before := w.counters()
		gid := w.committed[2].Gid
		if !commit {
			gid = w.aborted[2].Gid
		}
		w.call("wallet/pay", "try", gid, "late", "ann", 700)
		found := w.later()
		if len(found) != 1 || found[0].Class != reconcile.PhantomHold || found[0].Branch != "late" || found[0].Status != reconcile.Quarantined ||
			!slices.Equal(found[0].Options(), []string{reconcile.Accept, reconcile.Cancel}) {
			t.Fatalf("commit %v: %s", commit, text(found))
		}
		if err := w.rec.Decide(t.Context(), a, &found[0], reconcile.Decision{What: reconcile.Cancel, Reason: "it was refused", Who: "ann"}); err != nil {
			t.Fatal(err)
		}
		if again := w.later(); len(again) != 0 || w.counters() != before {
			t.Errorf("commit %v: after the decision: %s", commit, text(again))
		}
		w.sound()
	}
}

// TestWhatIsOnItsWayToItsNewOwnerIsNotLost: when a slot has moved, its old owner removes the records that the new one still reads in. For
// that moment no store has them.
func TestWhatIsOnItsWayToItsNewOwnerIsNotLost(t *testing.T) {
	t.Parallel()
	a, _ := arbitertest.Start(t)
	w := newWorld(t, "sqlite", a)
	undecided, decided := w.gid(), w.gid()
	for _, gid := range []string{undecided, decided} {
		w.call("wallet/pay", "try", gid, "01", "ann", 700)
	}
	if err := w.j.Append(t.Context(), []engine.Row{w.maker.Row(sample.Payment{Gid: txn.Gid(decided), BegunAt: begin, Decided: true})}); err != nil {
		t.Fatal(err)
	}
	asked := map[string]int{}
	live := w.served.Live
	w.served.Live = func(ctx context.Context, gid string) (bool, error) {
		if gid != undecided && gid != decided {
			return live(ctx, gid)
		}
		asked[gid]++
		return asked[gid] > 1, nil
	}
	if found := w.later(); len(found) != 0 || asked[undecided] < 2 || asked[decided] < 2 {
		t.Errorf("asked %v: %s", asked, text(found))
	}
}

// TestALostRegionsDecisionsAreLeftToTheFailover: until its slots are taken nobody drives them, and nobody can be asked for them.
func TestALostRegionsDecisionsAreLeftToTheFailover(t *testing.T) {
	t.Parallel()
	a, _ := arbitertest.Start(t)
	w := newWorld(t, "sqlite", a)
	gid := w.gid()
	w.call("wallet/pay", "try", gid, "01", "ann", 700)
	if err := w.j.Append(t.Context(), []engine.Row{w.maker.Row(sample.Payment{Gid: txn.Gid(gid), BegunAt: begin, Decided: true})}); err != nil {
		t.Fatal(err)
	}
	w.rec.Regions, w.rec.Ask = []string{"east", "west"}, without{w, "west"}
	w.rec.Owners[slot.Of(gid)].Region = "west"
	if err := w.rec.LeaveOut("west"); err != nil {
		t.Fatal(err)
	}
	if found := w.later(); len(found) != 0 {
		t.Errorf("%s", text(found))
	}
}

// without is a world with a region that does not answer.
type without struct {
	*world
	lost string
}

func (w without) Get(ctx context.Context, region, path string) ([]byte, error) {
	if region == w.lost {
		return nil, errors.New("no route")
	}
	return w.world.Get(ctx, region, path)
}
