package applier

import (
	"fmt"
	"math"
	"slices"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/slot"
)

func TestABacklogStaysWithinItsShareAndLosesNothing(t *testing.T) {
	t.Parallel()
	const payments = 30
	r, n := newRig(t), slot.Of("{s}")
	refuse := func(i, times int) {
		r.c.mu.Lock()
		defer r.c.mu.Unlock()
		r.c.refuse[fmt.Sprintf("{s}%d/0", i)] = times
	}
	a, stop := r.start()
	stop()
	for i := range payments {
		r.add(fmt.Sprint("{s}", i), txn.ModeTCC, true)
		refuse(i, math.MaxInt)
	}
	a.behind.Store(slot.Count)
	w := &work{at: [2]int{1, n}}
	untilApplied := func(key string) {
		r.until(key+" is applied", func() bool {
			before := w.read
			if _, err := a.round(t.Context(), w); err != nil {
				t.Fatal(err)
			}
			if most := loadedEvents / slot.Count; len(w.window) > most || int(w.read-before) > most {
				t.Fatalf("%d events were read and %d stay loaded; the share is %d", w.read-before, len(w.window), most)
			}
			for i := range int(a.Have(1, n) / 2) {
				if applied, _ := r.count(fmt.Sprintf("{s}%d/0", i)); applied == 0 {
					t.Fatalf("the position has passed payment %d", i)
				}
			}
			applied, _ := r.count(key)
			return applied == 1
		})
	}
	untilApplied("{s}29/1") // Another account is not held up.
	refuse(20, 0)
	untilApplied("{s}20/0") // Neither is a parked event.
	for i := range payments {
		refuse(i, 0)
	}
	for i := range payments {
		untilApplied(fmt.Sprintf("{s}%d/0", i))
		if _, calls := r.count(fmt.Sprintf("{s}%d/1", i)); calls != 1 {
			t.Errorf("the accepted branch of payment %d was sent %d times", i, calls)
		}
	}
	if a.Lag() != 0 {
		t.Errorf("the lag is %d", a.Lag())
	}
}

// failingChain has payments whose first branch always fails. Nothing applies them until the test calls round.
func failingChain(t *testing.T, payments int) (*rig, *Applier, *work) {
	r := newRig(t)
	a, stop := r.start()
	stop()
	for i := range payments {
		r.add(fmt.Sprint("{s}", i), txn.ModeTCC, true)
		r.c.refuse[fmt.Sprintf("{s}%d/0", i)] = math.MaxInt
	}
	return r, a, &work{at: [2]int{1, slot.Of("{s}")}}
}

func TestParkedEventsHideNoOtherAccount(t *testing.T) {
	t.Parallel()
	r, a, w := failingChain(t, 30)
	r.c.refuse["{s}20/1"] = math.MaxInt
	a.behind.Store(slot.Count)
	for range 10 {
		if _, err := a.round(t.Context(), w); err != nil {
			t.Fatal(err)
		}
	}
	a.noteFailures(w)
	if len(w.parked) == 0 || !slices.ContainsFunc(a.Failures(), func(f Failure) bool { return f.Account == "bob" }) {
		t.Errorf("%d events are parked, and the failures are %+v", len(w.parked), a.Failures())
	}
}

func TestParkedEventsDoNotStarveTheOldestOne(t *testing.T) {
	t.Parallel()
	r, a, w := failingChain(t, retriesAtOnce+1)
	r.c.refuse["{s}0/0"] = 1
	r.until("the oldest payment is applied", func() bool {
		if _, err := a.round(t.Context(), w); err != nil {
			t.Fatal(err)
		}
		a.park(w, 1)
		return a.Have(w.at[0], w.at[1]) >= 2
	})
}
