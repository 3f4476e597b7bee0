package schedule

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/region/reconcile/internal/compare"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/drifttest"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/findings"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/messages"
	"github.com/lockstep-tx/lockstep/region/registry"
)

// largeBook are wallets of east whose accounts are checked only after a while, and one of which is wrong.
func largeBook(p *drifttest.Pair, w *Scheduler, takes time.Duration) (began chan struct{}) {
	p.T.Helper()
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
	p.T.Cleanup(srv.Close)
	w.Scanner.HTTP = &http.Client{Timeout: 30 * time.Second} // who does not answer in it is not asked again for an hour
	w.Scanner.Table = registry.NewTable([]registry.Participant{{Name: "wallets", Endpoints: map[string]string{"east": srv.URL}, Can: &registry.Capabilities{Apply: true}}})
	return began
}

// TestABookThatTakesLongIsChecked: its time grows with the book, and is not that of an ordinary question.
func TestABookThatTakesLongIsChecked(t *testing.T) {
	p := drifttest.NewPair(t, 0, 0)
	w, found, said := newWatch(p, time.Minute)
	largeBook(p, w, 2*time.Second)
	w.Scanner.HTTP.Timeout = time.Second
	runWindows(p, w, 2)
	if len(found) != 1 || found[""] != findings.AmountAltered || len(*said) > 0 || w.at.To < time.Now().Add(-time.Minute).UnixMilli() || w.at.Books == 0 {
		t.Fatalf("%v, %q, %+v", found, *said, w.at)
	}
}

// TestNoWindowWaitsForAWholeBook: what is of a window is found while the check of the books goes on, however long that takes.
func TestNoWindowWaitsForAWholeBook(t *testing.T) {
	p := drifttest.NewPair(t, 0, 0)
	w, found, said := newWatch(p, 4*time.Minute)
	began := largeBook(p, w, time.Hour)
	rows := p.Paid(3, 90*time.Second)
	p.Append(rows)
	p.Apply(rows)
	p.Alter(&rows[1])
	ctx, stop := context.WithTimeout(t.Context(), 2*time.Minute)
	defer stop()
	checks := 0
	looked := w.Looked
	w.Looked = func(rep *compare.Report, from, to int64, rest time.Duration) {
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
	if checks += len(began); checks != 1 || len(found) != 1 || found[string(rows[1].Gid)] != findings.RecordAltered || len(*said) > 0 || w.at.Books != 0 {
		t.Fatalf("%d checks, %v, %q, %+v", checks, found, *said, w.at)
	}
}

// TestAWholeBookCountsInTheShare: a check and the windows beside it use no more together than the watch may.
func TestAWholeBookCountsInTheShare(t *testing.T) {
	p := drifttest.NewPair(t, 0, 0)
	w, _, said := newWatch(p, time.Minute)
	w.Share, w.whole = 0.1, whole{}
	alone := w.rest(time.Now().Add(-time.Second))
	begun := time.Now().Add(-time.Minute)
	large, small := &bookCheck{rec: w.Scanner, rep: &compare.Report{Whole: true}, begun: begun, took: 30 * time.Second}, &bookCheck{}
	w.whole = whole{{Region: "east", Participant: "large"}: large, {Region: "east", Participant: "small"}: small}
	w.checked(t.Context(), messages.Place{}, large)
	beside := w.rest(time.Now().Add(-time.Second))
	if cycle := large.next.Sub(begun); cycle != 20*time.Minute || alone.Round(time.Second) != 9*time.Second || beside.Round(time.Second) != 19*time.Second || len(*said) > 0 {
		t.Errorf("a check of half a minute, of two participants, every %v, and a look of a second rests %v, and %v beside it: %q", cycle, alone, beside, *said)
	}
}

// TestAParticipantThatHangsIsNotWaitedForAsALargeBookIs: it is told of within the ordinary time, and the rest is looked at.
func TestAParticipantThatHangsIsNotWaitedForAsALargeBookIs(t *testing.T) {
	p := drifttest.NewPair(t, 0, 0)
	w, _, _ := newWatch(p, time.Minute)
	srv := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }))
	t.Cleanup(srv.Close)
	w.Scanner.HTTP = &http.Client{Timeout: 100 * time.Millisecond}
	w.Scanner.Table = registry.NewTable([]registry.Participant{{Name: "wallets", Endpoints: map[string]string{"east": srv.URL}, Can: &registry.Capabilities{Apply: true}}})
	ctx, stop := context.WithTimeout(t.Context(), 5*time.Second)
	defer stop()
	rep, err := w.Scanner.Detect(ctx, w.From, time.Now().UnixMilli())
	if err != nil || ctx.Err() != nil || len(rep.Skipped) != 1 || !strings.Contains(rep.Skipped[0], "participant wallets in east") {
		t.Fatalf("%+v, %v, %v", rep, err, ctx.Err())
	}
}

// TestAParticipantThatHangsDelaysNoOthersBooks: its own are asked for, and a check of another's begins and ends beside it.
func TestAParticipantThatHangsDelaysNoOthersBooks(t *testing.T) {
	p := drifttest.NewPair(t, 0, 0)
	w, found, _ := newWatch(p, time.Minute)
	largeBook(p, w, time.Hour)
	hangs := w.Scanner.Table.All()[0]
	largeBook(p, w, time.Millisecond)
	answers := w.Scanner.Table.All()[0]
	hangs.Name, answers.Name = "hangs", "wallets"
	w.Scanner.Table = registry.NewTable([]registry.Participant{hangs, answers})
	ctx, stop := context.WithTimeout(t.Context(), 2*time.Minute)
	defer stop()
	looked := w.Looked
	w.Looked = func(rep *compare.Report, from, to int64, rest time.Duration) {
		if looked(rep, from, to, rest); len(found) > 0 {
			stop()
		}
	}
	_ = w.Run(ctx, 0) // until it is stopped
	if len(found) != 1 || found[""] != findings.AmountAltered || w.at.Books != 0 {
		t.Errorf("%v, %+v", found, w.at)
	}
}

func TestAFailedCheckOfTheBooksIsRepeatedSoonAfterAGoodWindow(t *testing.T) {
	at, begun := messages.Place{Region: "east", Participant: "wallet"}, time.Now()
	for inVain, want := range map[int]time.Duration{0: 2 * time.Second, 2: 5 * time.Second, 99: 80 * time.Second} {
		c := &bookCheck{begun: begun, took: time.Second, rests: begun.Add(80 * time.Second), hastenedInVain: inVain}
		w := &Scheduler{Interval: time.Second, whole: whole{at: c}, gaps: map[check]gaps{booksCheck(at): {skipped: []string{"refused"}}}}
		if w.hastenFailedBooks(); c.next.Sub(begun) != want {
			t.Errorf("after %d early retries, the next begins after %v, want %v", inVain, c.next.Sub(begun), want)
		}
	}
}
