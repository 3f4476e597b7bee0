package reconcile

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/region/arbiter/arbitertest"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/drifttest"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/findings"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// What fails ever again on the same facts waits for a person too, who may have it tried once more when its cause is gone.
func TestARepairThatFailsEverAgainWaitsForAPerson(t *testing.T) {
	a, _ := arbitertest.Start(t)
	status := http.StatusInternalServerError
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(status) }))
	t.Cleanup(srv.Close)
	r := &Reconciler{Ask: drifttest.Answers{}, Regions: []string{"east"}, Table: drifttest.LedgerAt(srv.URL), Owners: &slot.Map{}}
	for try := 1; ; try++ {
		f := Finding{Class: LegAltered, Region: "east", Gid: "g", Branch: "b", Participant: "ledger", Text: "500, not 400"}
		findings.Propose(&f, "set the legs right", map[string]string{"do": "legs"})
		list, err := Save(t.Context(), a, []Finding{f}, time.UnixMilli(drifttest.Base))
		if err != nil {
			t.Fatal(err)
		}
		if list[0].Status == Quarantined {
			if try != findings.MaxFailures+1 {
				t.Errorf("given up after %d tries", try-1)
			}
			status = http.StatusOK
			if err := r.Decide(t.Context(), a, &list[0], Decision{What: Again, Reason: "its disk was full", Who: "ann"}); err != nil || list[0].Status != Repaired {
				t.Errorf("%+v, %v", list[0], err)
			}
			return
		}
		if err := r.Apply(t.Context(), a, &list[0], time.UnixMilli(drifttest.Base)); err == nil || try > findings.MaxFailures {
			t.Fatalf("try %d: %v", try, err)
		}
	}
}

// What a participant refuses twice on the same facts waits for a person, who may accept it; other facts are tried anew. What did
// not answer is no refusal.
func TestARepairThatIsRefusedTwiceWaitsForAPerson(t *testing.T) {
	a, _ := arbitertest.Start(t)
	status := http.StatusServiceUnavailable
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "its legs are others", status) }))
	t.Cleanup(srv.Close)
	r := &Reconciler{Ask: drifttest.Answers{}, Regions: []string{"east"}, Table: drifttest.LedgerAt(srv.URL), Owners: &slot.Map{}}
	found := func(text string) *Finding {
		t.Helper()
		f := Finding{Class: LegAltered, Region: "east", Gid: "g", Branch: "b", Participant: "ledger", Text: text}
		findings.Propose(&f, "set the legs right", map[string]string{"do": "legs", "text": "<1>"})
		list, err := Save(t.Context(), a, []Finding{f}, time.UnixMilli(drifttest.Base))
		if err != nil || len(list) != 1 {
			t.Fatalf("%+v, %v", list, err)
		}
		return &list[0]
	}
	try := func(f *Finding, refused bool, want Status) {
		t.Helper()
		if err := r.Apply(t.Context(), a, f, time.UnixMilli(drifttest.Base)); errors.Is(err, ErrRefused) != refused || err == nil {
			t.Fatalf("%v", err)
		}
		all, err := List(t.Context(), a)
		if err != nil || len(all) != 1 || all[0].Status != want || len(Plan(all)) != map[Status]int{Open: 1, Quarantined: 0}[want] {
			t.Fatalf("%+v, %v; want it %s", all, err, want)
		}
	}
	try(found("500, not 400"), false, Open)
	try(found("500, not 400"), false, Open)
	status = http.StatusConflict
	try(found("500, not 400"), true, Open)
	f := found("600, not 400")
	if f.Refused != 0 {
		t.Fatalf("other facts: %+v", f)
	}
	try(f, true, Open)
	f = found("600, not 400")
	try(f, true, Quarantined)
	if f = found("600, not 400"); f.Status != Quarantined || !slices.Contains(f.Options(), Accept) || !strings.Contains(f.Outcome, "its legs are others") {
		t.Fatalf("found again: %+v", f)
	}
	if f = found("700, not 400"); f.Status != Open {
		t.Fatalf("other facts: %+v", f)
	}
}

// What is found again as it was is not written again: who repairs or decides meanwhile is not in the way of a look.
func TestWhatIsFoundAgainIsNotWrittenAgain(t *testing.T) {
	a, _ := arbitertest.Start(t)
	look := func() Finding {
		t.Helper()
		list, err := Save(t.Context(), a, []Finding{{Class: BothApplied, Region: "east", Gid: "g", Text: "both"}}, time.Now())
		if err != nil {
			t.Fatal(err)
		}
		return list[0]
	}
	first := look()
	if again := look(); !reflect.DeepEqual(again, first) { // This includes the stored revision.
		t.Errorf("%+v, and then %+v", first, again)
	}
	r := &Reconciler{Ask: drifttest.Answers{}, Regions: []string{"east"}, Table: registry.NewTable(nil), Owners: &slot.Map{}}
	if err := r.Decide(t.Context(), a, &first, Decision{What: Accept, Reason: "x", Who: "ann"}); err != nil {
		t.Error(err)
	}
}

// A page of which a row cannot be read is a full page all the same: what comes behind it is asked for.
func TestARowThatCannotBeReadHidesNothingBehindIt(t *testing.T) {
	p := drifttest.NewPair(t, 10, 0)
	p.East.Behind("UPDATE lockstep_journal SET closed = ? WHERE gid = ?", []byte("?"), []byte(p.Rows[2].Gid))
	given := 0
	read, last, err := p.East.Journal.FinishedBetween(t.Context(), drifttest.Base, drifttest.Base+1_000_000, 5, func(*record.Tx, int) { given++ })
	if err != nil || read != 5 || given != 4 || last != p.Rows[4].FinishedAt {
		t.Fatalf("read %d, given %d, last %d, %v", read, given, last, err)
	}
}

// Every class that can be repaired has its place in the order; one without would never be.
func TestEveryClassThatIsRepairedIsPlanned(t *testing.T) {
	for _, c := range []Class{LostConfirm, LostCancel, ConfirmTwice, CancelTwice, AmountAltered, LegAltered, WrongAccount, RowMissing, EffectMissing, TxMissing, StatusFlipped,
		EventMissing, AppliedTwice, Overwritten, Stale, RecordAltered, SetBack, Unpublished, Compensating, UnitSwapped} {
		if len(Plan([]Finding{{Class: c, Status: Open, Repair: "x"}})) != 1 {
			t.Errorf("%s is repaired, and no plan has it", c)
		}
	}
}

// Whose books cannot be read is said: what no look judges is not sound.
func TestWhoseBooksCannotBeReadIsSaid(t *testing.T) {
	p := drifttest.NewPair(t, 3, 0)
	r := newReconciler(p)
	r.Table = registry.NewTable([]registry.Participant{
		{Name: "bare", Endpoints: map[string]string{"east": "http://127.0.0.1:1"}, Can: &registry.Capabilities{}},
		{Name: "grpc", Endpoints: map[string]string{"east": "127.0.0.1:1"}, Can: &registry.Capabilities{Apply: true}},
		{Name: "new", Endpoints: map[string]string{"west": "http://127.0.0.1:1"}},
	})
	rep, err := r.Detect(t.Context(), drifttest.Base, drifttest.Base+1_000_000)
	if err != nil || len(rep.Unread) != 3 || len(rep.Skipped) != 0 {
		t.Fatalf("%q %q, %v", rep.Unread, rep.Skipped, err)
	}
}
