package reconcile

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/arbiter/arbitertest"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/drifttest"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/findings"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// taking are books that take an effect which is sent again.
type taking struct {
	*drifttest.Books
	took map[string]int
}

func (b taking) RoundTrip(r *http.Request) (*http.Response, error) {
	if !strings.HasSuffix(r.URL.Path, "/apply") {
		return b.Books.RoundTrip(r)
	}
	key := r.URL.Query().Get("gid") + " " + r.URL.Query().Get("branch_id")
	b.took[key]++
	in := b.Has[key]
	in.Ops = map[string]string{"confirm": "apply"}
	if in.Books != nil {
		payload, err := io.ReadAll(r.Body)
		if err != nil {
			return nil, err
		}
		in.Books = drifttest.Posted(drifttest.Pays(b.T, payload))
	}
	b.Has[key] = in
	return &http.Response{StatusCode: http.StatusOK, Header: http.Header{}, Body: http.NoBody, Request: r}, nil
}

// lostAll are participants that have lost every branch.
func lostAll(t *testing.T, home string) (*Reconciler, taking) {
	t.Helper()
	r, _, books := lostAllOf(t, home)
	return r, books
}

// lostAllOf is lostAll with the regions' journals.
func lostAllOf(t *testing.T, home string) (*Reconciler, *drifttest.Pair, taking) {
	t.Helper()
	was := findings.ListedMax
	findings.ListedMax = 3
	t.Cleanup(func() { findings.ListedMax = was })
	p := drifttest.NewPair(t, 40, 0)
	p.Copied()
	b, r := bare(p, false)
	for key, in := range b.Has {
		in.Ops = nil
		b.Has[key] = in
	}
	for n := range r.Owners {
		r.Owners[n] = slot.Owner{Region: home, Epoch: 101}
	}
	books := taking{b, map[string]int{}}
	r.HTTP = &http.Client{Transport: books}
	return r, p, books
}

// look looks at everything and gives what stands then.
func look(t *testing.T, r *Reconciler, a *arbiter.Arbiter) (standing []Finding) {
	t.Helper()
	rep, err := r.Detect(t.Context(), drifttest.Base, drifttest.Base+1_000_000)
	if err != nil {
		t.Fatal(err)
	}
	if _, err = Save(t.Context(), a, rep.Findings, time.Now()); err != nil {
		t.Fatal(err)
	}
	all, err := List(t.Context(), a)
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range all {
		if f.Stands() {
			standing = append(standing, f)
		}
	}
	return standing
}

// TestManyFindingsAreListedByAndBy: a restore loses every branch of hours, and the arbiter has room for some. All of them are repaired, each
// once.
func TestManyFindingsAreListedByAndBy(t *testing.T) {
	const committed = 34
	a, _ := arbitertest.Start(t)
	r, books := lostAll(t, "north") // east and west have copies
	for range 2 {
		if standing := look(t, r, a); len(standing) != 2*(findings.ListedMax+1) {
			t.Fatalf("%d stand: %+v", len(standing), standing)
		}
	}
	for round := 0; ; round++ {
		all, err := List(t.Context(), a)
		if err != nil || len(all) > 4*committed {
			t.Fatalf("%d findings, %v", len(all), err)
		}
		plan := Plan(all)
		if len(plan) == 0 {
			break
		}
		if round > committed {
			t.Fatalf("it comes to no end: %+v", plan)
		}
		for _, f := range plan {
			if err := r.Apply(t.Context(), a, &f, time.Now()); err != nil {
				t.Fatal(err)
			}
		}
	}
	if standing := look(t, r, a); len(standing) != 0 || len(books.took) != committed {
		t.Errorf("%d branches are done again, and stand: %+v", len(books.took), standing)
	}
}

// TestWhatIsNotListedIsDecidedToo: a person accepts what is lost, or has all of it done.
func TestWhatIsNotListedIsDecidedToo(t *testing.T) {
	a, _ := arbitertest.Start(t)
	for _, what := range []string{Confirm, Accept} {
		t.Run(what, func(t *testing.T) {
			r, books := lostAll(t, "east")
			r.Regions = []string{"east"}
			standing := look(t, r, a)
			if len(standing) != findings.ListedMax+1 {
				t.Fatalf("%d stand: %+v", len(standing), standing)
			}
			var first *Finding
			for i := range standing {
				if standing[i].Rest == "" {
					first = &standing[i]
				}
			}
			d := Decision{What: what, Reason: "a restore", Who: "ann"}
			for list := append(first.Alike(standing, what), first); len(list) > 0; {
				for _, f := range list {
					if err := r.Decide(t.Context(), a, f, d); err != nil {
						t.Fatal(err)
					}
				}
				if what == Accept {
					break
				}
				var err error
				if list, err = r.NextAlike(t.Context(), a, first, what, time.Now()); err != nil {
					t.Fatal(err)
				}
			}
			if standing := look(t, r, a); len(standing) != 0 || (len(books.took) == 34) != (what == Confirm) {
				t.Errorf("%d are done, and stand: %+v", len(books.took), standing)
			}
		})
	}
}

// TestAJournalThatHasLostManyRecordsGetsAllOfThem: the second pass finds the latest first, and none of them can be put back before those that it
// continues.
func TestAJournalThatHasLostManyRecordsGetsAllOfThem(t *testing.T) {
	t.Run("ten at once", func(t *testing.T) { lostRecords(t, 10, findings.RecordsBytes, 10) })
	t.Run("4 KiB at once", func(t *testing.T) { lostRecords(t, findings.RecordsMax, 4<<10, 20) })
}

// lostRecords puts 35 back, of which no more than most may stand at once.
func lostRecords(t *testing.T, atOnce, bytes, most int) {
	was, records, all := findings.ListedMax, findings.RecordsMax, findings.RecordsBytes
	findings.ListedMax, findings.RecordsMax, findings.RecordsBytes = 3, atOnce, bytes
	t.Cleanup(func() { findings.ListedMax, findings.RecordsMax, findings.RecordsBytes = was, records, all })
	a, _ := arbitertest.Start(t)
	p := drifttest.NewPair(t, 40, 0)
	for _, row := range p.Rows[5:] {
		p.West.Behind("DELETE FROM lockstep_journal WHERE gid = ?", []byte(row.Gid))
	}
	r := newReconciler(p)
	for _, from := range []int64{p.Rows[20].FinishedAt, drifttest.Base} {
		rep, err := r.Detect(t.Context(), from, drifttest.Base+1_000_000)
		if err != nil || len(rep.Findings) == 0 {
			t.Fatalf("%+v, %v", rep, err)
		}
		if _, err := Save(t.Context(), a, rep.Findings, time.Now()); err != nil {
			t.Fatal(err)
		}
	}
	for round := 0; ; round++ {
		all, err := List(t.Context(), a)
		if err != nil {
			t.Fatal(err)
		}
		plan := Plan(all)
		if standing := slices.DeleteFunc(all, func(f Finding) bool { return !f.Stands() }); len(standing) > most+1 || round > 30 {
			t.Fatalf("round %d: %d stand", round, len(standing))
		}
		if len(plan) == 0 {
			break
		}
		for _, f := range plan {
			if err := r.Apply(t.Context(), a, &f, time.Now()); err != nil {
				t.Error(err)
			}
		}
	}
	if standing := look(t, r, a); len(standing) != 0 {
		t.Errorf("%d stand: %+v", len(standing), standing[0])
	}
}

// TestWhatWasNotListedInTimeIsAPersons: a night's restore is worked off for longer than the regions keep transactions whole. The rest of it can
// not be listed, which fails no repair, and a person has to know.
func TestWhatWasNotListedInTimeIsAPersons(t *testing.T) {
	a, _ := arbitertest.Start(t)
	r, p, books := lostAllOf(t, "north")
	r.Regions = []string{"east"}
	standing := look(t, r, a)
	p.East.Mux = drifttest.NewMux(&Served{Journal: p.East.Journal, Index: 1, Bodies: time.Hour})
	for range 2 {
		all, err := List(t.Context(), a)
		if err != nil {
			t.Fatal(err)
		}
		for _, f := range Plan(all) {
			if err := r.Apply(t.Context(), a, &f, time.Now()); err != nil {
				t.Error(err)
			}
		}
	}
	all, err := List(t.Context(), a)
	if err != nil || len(standing) != findings.ListedMax+1 || len(books.took) != findings.ListedMax {
		t.Fatalf("%d stood, %d done, %v", len(standing), len(books.took), err)
	}
	all = slices.DeleteFunc(all, func(f Finding) bool { return !f.Stands() })
	if len(all) != 1 || all[0].Status != Quarantined || !strings.Contains(all[0].Text, "not listed in time") {
		t.Fatalf("%+v", all)
	}
	if err := r.Decide(t.Context(), a, &all[0], Decision{What: Accept}); err != nil || all[0].Stands() {
		t.Errorf("%+v, %v", all[0], err)
	}
}

// widening is a region where a watch adds to what is not listed, while that is worked off.
type widening struct {
	*drifttest.Pair
	add func()
}

// Get is Asker's.
func (w *widening) Get(ctx context.Context, region, path string) ([]byte, error) {
	if w.add != nil && strings.HasPrefix(path, "/v1/drift/finished") {
		w.add()
		w.add = nil
	}
	return w.Pair.Get(ctx, region, path)
}

// TestWhatAWatchAddsToTheRestMeanwhileIsNotForgotten: only the time that was looked at is done with.
func TestWhatAWatchAddsToTheRestMeanwhileIsNotForgotten(t *testing.T) {
	a, _ := arbitertest.Start(t)
	for _, tc := range []struct{ added, left Span }{
		{Span{From: drifttest.Base + 1000, To: drifttest.Base + 2000}, Span{}},
		{Span{From: drifttest.Base + 2000, To: drifttest.Base + 9000}, Span{From: drifttest.Base + 3000, To: drifttest.Base + 9000}},
		{Span{From: drifttest.Base - 5000, To: drifttest.Base + 3000}, Span{From: drifttest.Base - 5000, To: drifttest.Base}},
	} {
		p := drifttest.NewPair(t, 0, 0)
		r := newReconciler(p)
		r.Table = drifttest.LedgerAt("http://127.0.0.1:1/") // nothing is asked of it
		f := Finding{Class: LostConfirm, Region: "east", Participant: "ledger", Rest: Open, Status: Open, Of: Span{From: drifttest.Base, To: drifttest.Base + 3000}, Account: fmt.Sprint(tc.added.From)}
		findings.Identify(&f)
		if err := findings.Put(t.Context(), &f, a); err != nil {
			t.Fatal(err)
		}
		watched := f
		r.Ask = &widening{p, func() {
			watched.Of.Join(tc.added)
			if err := findings.Put(t.Context(), &watched, a); err != nil {
				t.Error(err)
			}
		}}
		r.HTTP = &http.Client{Transport: drifttest.NewBooks(p)}
		if _, err := r.Next(t.Context(), a, &f, time.Now()); err != nil || f.Stands() != (tc.left.To > 0) || f.Stands() && f.Of != tc.left {
			t.Errorf("%v was added: %+v, %v", tc.added, f, err)
		}
	}
}
