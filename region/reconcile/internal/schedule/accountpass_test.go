package schedule

import (
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/compare"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/drifttest"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/findings"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/messages"
)

// watchNumbered returns a watch over two regions. West's last account is altered.
func watchNumbered(t *testing.T, total int) (w *Scheduler, east, west *drifttest.NumberedAccounts) {
	w, _, _ = newWatch(drifttest.NewPair(t, 0, 0), time.Minute)
	w.Interval = time.Minute
	w.Scanner.Table, east, west = drifttest.NumberedCards(t, total)
	return w, east, west
}

// wantStep runs one step in a new watch, as after a restart, and checks the progress and the unresolved findings.
func wantStep(t *testing.T, template *Scheduler, listed, want int) Checkpoint {
	t.Helper()
	w := *template
	w.whole = whole{}
	if err := w.load(t.Context()); err != nil {
		t.Fatal(err)
	}
	w.books(t.Context(), true)
	if got, unresolved := w.at.Passes["cards"].Listed, countUnresolved(t, w.Arbiter); got != listed || unresolved != want {
		t.Fatalf("%d accounts are listed and %d findings unresolved, want %d and %d", got, unresolved, listed, want)
	}
	return w.at
}

func countUnresolved(t *testing.T, a *arbiter.Arbiter) (n int) {
	t.Helper()
	all, err := findings.List(t.Context(), a)
	if err != nil {
		t.Fatal(err)
	}
	for i := range all {
		if all[i].Stands() {
			n++
		}
	}
	return n
}

func TestAStepCostsTheSameAtAnySize(t *testing.T) {
	var costs []int64
	for _, total := range []int{20_000, 2_000_000} {
		w, east, west := watchNumbered(t, total)
		west.LastChanged.Store(true)
		wantStep(t, w, 10_000, 0)
		window := &compare.Report{}
		if w.Scanner.Fork(0).CompareChanged(t.Context(), window, "cards", messages.Span{From: 1, To: 2}); len(window.Findings) != 1 {
			t.Fatalf("the changed account has the findings %+v", window.Findings)
		}
		costs = append(costs, east.Summarized.Load()+west.Summarized.Load())
	}
	if costs[0] != costs[1] || costs[0] > 20_010 {
		t.Fatalf("the steps read %v accounts", costs)
	}
}

func TestAStepEndsEarlyAtBusyAccounts(t *testing.T) {
	w, east, west := watchNumbered(t, 20_000)
	east.Postings, west.Postings = 50, 50
	wantStep(t, w, 2000, 0)
	wantStep(t, w, 4000, 0)
}

func TestAPassResumesAndClosesOnlyWhatItHasRead(t *testing.T) {
	w, east, west := watchNumbered(t, 10_500)
	if at := wantStep(t, w, 10_000, 0); at.Books != 0 {
		t.Error("an unfinished pass counts as a check of all accounts")
	}
	east.Down.Store(true)
	wantStep(t, w, 10_000, 1) // West is still checked, but the pass waits for east.
	east.Down.Store(false)
	if at := wantStep(t, w, 10_500, 1); at.Books != at.Passes["cards"].Began {
		t.Errorf("a finished pass does not count from its start: %+v", at)
	}
	wantStep(t, w, 10_000, 1)
	west.AlteredFrom.Store(10_500)
	wantStep(t, w, 10_500, 0)
}

func TestALongHistoryIsNotReadAgainByTheNextStep(t *testing.T) {
	w, east, west := watchNumbered(t, 10)
	west.AlteredFrom.Store(10)
	east.HistoryRows = 1_000_000
	step := func() (compare.AccountPass, int64) {
		restarted := *w
		restarted.whole = whole{}
		if err := restarted.load(t.Context()); err != nil {
			t.Fatal(err)
		}
		restarted.books(t.Context(), true)
		return restarted.at.Passes["cards"], east.WholeAudits.Load()
	}
	pass, audits := step()
	if again, more := step(); audits == 0 || more != audits || again.Covered != pass.Covered {
		t.Errorf("the history was read %d times, and %d times after the next step; the pass is %+v", audits, more, again)
	}
	stepped := time.UnixMilli(pass.Stepped)
	if !compare.Rests(&pass, stepped.Add(49*time.Minute)) || compare.Rests(&pass, stepped.Add(50*time.Minute)) || compare.Rests(&pass, stepped.Add(-24*time.Hour)) {
		t.Errorf("the pass %+v does not rest for 50 minutes", pass)
	}
}
