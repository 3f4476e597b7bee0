package reconcile

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/region/registry"
)

// largeBook are wallets of east whose accounts are checked only after a while, and one of which is wrong.
func (p *pair) largeBook(w *Watch, takes time.Duration) (began chan struct{}) {
	p.t.Helper()
	began = make(chan struct{}, 100)
	srv := httptest.NewServer(http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/lockstep/check":
		case "/lockstep/cleaned":
			_, _ = io.WriteString(rw, "false")
			return
		default:
			_, _ = io.WriteString(rw, "[]")
			return
		}
		began <- struct{}{}
		select {
		case <-r.Context().Done():
		case <-time.After(takes):
			_, _ = io.WriteString(rw, `[{"account":"ann","currency":"CNY","have":[0,5,0,9],"fold":[0,5,0,8],"transfers":[0,5,0,8],"altered":[]}]`)
		}
	}))
	p.t.Cleanup(srv.Close)
	w.Rec.HTTP = &http.Client{Timeout: 30 * time.Second} // who does not answer in it is not asked again for an hour
	w.Rec.Table = registry.NewTable([]registry.Participant{{Name: "wallets", Endpoints: map[string]string{"east": srv.URL}, Can: &registry.Capabilities{Apply: true}}})
	return began
}

// TestABookThatTakesLongIsChecked: its time grows with the book, and is not that of an ordinary question.
func TestABookThatTakesLongIsChecked(t *testing.T) {
	p := newPair(t, 0, 0)
	w, found, said := p.watch(time.Minute)
	p.largeBook(w, 2*time.Second)
	w.Rec.HTTP.Timeout = time.Second
	p.run(w, 2)
	if len(found) != 1 || found[""] != AmountAltered || len(*said) > 0 || w.at.To < time.Now().Add(-time.Minute).UnixMilli() || w.at.Books == 0 {
		t.Fatalf("%v, %q, %+v", found, *said, w.at)
	}
}

// TestNoWindowWaitsForAWholeBook: what is of a window is found while the check of the books goes on, however long that takes.
func TestNoWindowWaitsForAWholeBook(t *testing.T) {
	p := newPair(t, 0, 0)
	w, found, said := p.watch(4 * time.Minute)
	began := p.largeBook(w, time.Hour)
	rows := p.paid(3, 90*time.Second)
	p.append(rows)
	p.apply(rows)
	p.alter(&rows[1])
	ctx, stop := context.WithTimeout(t.Context(), 2*time.Minute)
	defer stop()
	checks := 0
	looked := w.Looked
	w.Looked = func(rep *Report, from, to int64, rest time.Duration) {
		if looked(rep, from, to, rest); len(found) == 0 || ctx.Err() != nil {
			return
		}
		select {
		case <-began: // and has not ended
			checks++
		case <-ctx.Done():
		}
		stop()
	}
	_ = w.Run(ctx, 0) // until it is stopped
	if checks += len(began); checks != 1 || len(found) != 1 || found[string(rows[1].Gid)] != RecordAltered || len(*said) > 0 || w.at.Books != 0 {
		t.Fatalf("%d checks, %v, %q, %+v", checks, found, *said, w.at)
	}
}

// TestAWholeBookCountsInTheShare: a check and the windows beside it use no more together than the watch may.
func TestAWholeBookCountsInTheShare(t *testing.T) {
	p := newPair(t, 0, 0)
	w, _, said := p.watch(time.Minute)
	w.Share, w.whole = 0.1, whole{}
	alone := w.rest(time.Now().Add(-time.Second))
	begun := time.Now().Add(-time.Minute)
	large, small := &bookCheck{rec: w.Rec, rep: &Report{Whole: true}, begun: begun, took: 30 * time.Second}, &bookCheck{}
	w.whole = whole{{"east", "large"}: large, {"east", "small"}: small}
	w.checked(t.Context(), place{}, large)
	beside := w.rest(time.Now().Add(-time.Second))
	if cycle := large.next.Sub(begun); cycle != 20*time.Minute || alone.Round(time.Second) != 9*time.Second || beside.Round(time.Second) != 19*time.Second || len(*said) > 0 {
		t.Errorf("a check of half a minute, of two participants, every %v, and a look of a second rests %v, and %v beside it: %q", cycle, alone, beside, *said)
	}
}

// TestAParticipantThatHangsIsNotWaitedForAsALargeBookIs: it is told of within the ordinary time, and the rest is looked at.
func TestAParticipantThatHangsIsNotWaitedForAsALargeBookIs(t *testing.T) {
	p := newPair(t, 0, 0)
	w, _, _ := p.watch(time.Minute)
	srv := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }))
	t.Cleanup(srv.Close)
	w.Rec.HTTP = &http.Client{Timeout: 100 * time.Millisecond}
	w.Rec.Table = registry.NewTable([]registry.Participant{{Name: "wallets", Endpoints: map[string]string{"east": srv.URL}, Can: &registry.Capabilities{Apply: true}}})
	ctx, stop := context.WithTimeout(t.Context(), 5*time.Second)
	defer stop()
	rep, err := w.Rec.Detect(ctx, w.From, time.Now().UnixMilli())
	if err != nil || ctx.Err() != nil || len(rep.Skipped) != 1 || !strings.Contains(rep.Skipped[0], "participant wallets in east") {
		t.Fatalf("%+v, %v, %v", rep, err, ctx.Err())
	}
}

// TestAParticipantThatHangsDelaysNoOthersBooks: its own are asked for, and a check of another's begins and ends beside it.
func TestAParticipantThatHangsDelaysNoOthersBooks(t *testing.T) {
	p := newPair(t, 0, 0)
	w, found, _ := p.watch(time.Minute)
	p.largeBook(w, time.Hour)
	hangs := w.Rec.Table.All()[0]
	p.largeBook(w, time.Millisecond)
	answers := w.Rec.Table.All()[0]
	hangs.Name, answers.Name = "hangs", "wallets"
	w.Rec.Table = registry.NewTable([]registry.Participant{hangs, answers})
	ctx, stop := context.WithTimeout(t.Context(), 2*time.Minute)
	defer stop()
	looked := w.Looked
	w.Looked = func(rep *Report, from, to int64, rest time.Duration) {
		if looked(rep, from, to, rest); len(found) > 0 {
			stop()
		}
	}
	_ = w.Run(ctx, 0) // until it is stopped
	if len(found) != 1 || found[""] != AmountAltered || w.at.Books != 0 {
		t.Errorf("%v, %+v", found, w.at)
	}
}

func TestAFailedCheckOfTheBooksIsRepeatedSoonAfterAGoodWindow(t *testing.T) {
	at, begun := place{"east", "wallet"}, time.Now()
	for inVain, want := range map[int]time.Duration{0: 2 * time.Second, 2: 5 * time.Second, 99: 80 * time.Second} {
		c := &bookCheck{begun: begun, took: time.Second, rests: begun.Add(80 * time.Second), hastenedInVain: inVain}
		w := &Watch{Interval: time.Second, whole: whole{at: c}, gaps: map[check]gaps{booksCheck(at): {skipped: []string{"refused"}}}}
		if w.hastenFailedBooks(); c.next.Sub(begun) != want {
			t.Errorf("after %d early retries, the next begins after %v, want %v", inVain, c.next.Sub(begun), want)
		}
	}
}
