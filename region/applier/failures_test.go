package applier

import (
	"fmt"
	"math"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/slot"
)

func TestAFailingEffectDelaysNoOtherAndIsListed(t *testing.T) {
	t.Parallel()
	r, n := newRig(t), slot.Of("{s}")
	for i := range 3 {
		r.add(fmt.Sprint("{s}", i), txn.ModeTCC, true)
	}
	r.c.refuse["{s}1/0"] = math.MaxInt
	a, stop := r.start()
	stop()
	w := &work{at: [2]int{1, n}}
	if _, err := a.round(t.Context(), w); err != nil {
		t.Fatal(err)
	}
	if applied, _ := r.count("{s}2/0"); applied != 1 || len(w.window) != 1 || a.Have(1, n) != 3 {
		t.Fatalf("later effect applied %d times, %d events wait, watermark %d", applied, len(w.window), a.Have(1, n))
	}
	a.noteFailures(w)
	if failures := a.Failures(); len(failures) != 1 || failures[0].Account != "ann" {
		t.Fatalf("%+v", failures)
	}
	if calls, err := a.Backlog(t.Context(), 1, n, 4); err != nil || len(calls) != 2 || calls[0].Gid != "{s}1" {
		t.Fatal(calls, err)
	}
	if calls, err := a.Owed(w.window[0].effects[0].tx, n); err != nil || len(calls) != 2 || calls[0].Gid != "{s}1" {
		t.Fatal(calls, err)
	}
}
