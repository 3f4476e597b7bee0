package compare

import (
	"fmt"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/arbiter/arbitertest"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/drifttest"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/findings"
)

func TestAFullScanReadsEachAccountOnce(t *testing.T) {
	for _, unpaged := range []bool{false, true} {
		t.Run(fmt.Sprint("unpaged=", unpaged), func(t *testing.T) {
			table, east, west := drifttest.NumberedCards(t, 2500)
			r := newScanner(drifttest.NewPair(t, 0, 0))
			r.Table = table
			west.Reversed = true
			west.Unpaged = unpaged
			r.Concurrent = true
			rep, err := r.Detect(t.Context(), drifttest.Base, drifttest.Base+1)
			if err != nil || len(rep.Skipped) > 0 || len(rep.Findings) != 1 || east.Summarized.Load() != 2500 || west.Summarized.Load() != 2500 {
				t.Fatalf("read %d and %d accounts: %+v, %v", east.Summarized.Load(), west.Summarized.Load(), rep, err)
			}
		})
	}
}

func TestAFullScanClosesAllFindingsThatItDisproves(t *testing.T) {
	defer func(was int) { findings.ListedMax = was }(findings.ListedMax)
	findings.ListedMax = askedAgainMax + 10
	table, _, west := drifttest.NumberedCards(t, 300)
	r := newScanner(drifttest.NewPair(t, 0, 0))
	r.Table = table
	a, _ := arbitertest.Start(t)
	west.AlteredFrom.Store(0)
	rep, err := r.Detect(t.Context(), drifttest.Base, drifttest.Base+1)
	if err == nil {
		_, err = findings.Save(t.Context(), a, rep.Findings, time.UnixMilli(1))
	}
	if err != nil {
		t.Fatal(err)
	}
	if n := laterLook(t, r, a); n != 0 {
		t.Fatalf("%d true findings were closed", n)
	}
	west.AlteredFrom.Store(300)
	r.Incremental = true
	if n := laterLook(t, r, a); n != 0 {
		t.Fatalf("an incremental scan closed %d findings without reading their accounts", n)
	}
	r.Incremental = false
	if n := laterLook(t, r, a); n != findings.ListedMax+1 || countUnresolved(t, a) != 0 {
		t.Fatalf("%d findings were closed, want %d and the one for the rest", n, findings.ListedMax)
	}
}

func TestAFewBusyAccountsDoNotSetTheExpectedTimeOfAPass(t *testing.T) {
	began := time.UnixMilli(1)
	pass := AccountPass{listing: listing{Cursors: map[string]string{"east": "next"}, Total: 1_000_008}, Began: began.UnixMilli(), PeriodMillis: PassPeriod.Milliseconds()}
	step := func(after time.Duration, accounts int) {
		before := pass.Listed
		pass.Stepped = began.Add(after).UnixMilli()
		pass.Listed += accounts
		pass.notePace(before)
	}
	want := func(after, expected time.Duration) {
		t.Helper()
		if got := pass.Expected(began.Add(after)); got != expected {
			t.Errorf("after %v and %d accounts, the pass is expected to take %v, want %v", after, pass.Listed, got, expected)
		}
	}

	step(0, 4)
	want(10*time.Minute, 10*time.Minute)
	step(time.Hour, 4)
	want(90*time.Minute, 90*time.Minute)
	step(2*time.Hour, 100_000)
	step(150*time.Minute, 100_000)
	want(3*time.Hour, 7*time.Hour)
	want(6*time.Hour, 22*time.Hour) // A pass that has stopped becomes overdue.
}

func TestAnUnrelatedAcceptedFindingExcusesNoLackingPosting(t *testing.T) {
	d, lacking := &Difference{postings: 1, atLeast: 2}, &findings.Finding{Region: "west", Facts: "differs"}
	for _, c := range []struct {
		class   findings.Class
		region  string
		excuses bool
	}{{findings.EffectMissing, "west", true}, {findings.EffectMissing, "north", false}, {findings.PhantomHold, "west", false}, {findings.TxMissing, "east", true}, {findings.TxMissing, "west", false}} {
		if got := d.isAccepted(lacking, []*findings.Finding{{Class: c.class, Region: c.region, Branch: "01", Status: findings.Accepted}}); got != c.excuses {
			t.Errorf("%+v: got %v", c, got)
		}
	}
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
