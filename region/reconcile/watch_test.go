package reconcile

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/region/arbiter/arbitertest"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/compare"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/drifttest"
)

// newWatch is one as the command makes it with its defaults, that does not rest. It notes what it found, and what it said besides.
func newWatch(p *drifttest.Pair, since time.Duration) (w *Scheduler, found map[string]Class, said *[]string) {
	p.T.Helper()
	a, _ := arbitertest.Start(p.T)
	r := newScanner(p)
	r.StaleAfter = 10 * time.Minute
	w = &Scheduler{Scanner: r, Arbiter: a, Share: 1, Window: time.Minute, Settle: time.Second, From: time.Now().Add(-since).UnixMilli()}
	found, said = map[string]Class{}, &[]string{}
	w.Looked = func(rep *compare.Report, from, to int64, _ time.Duration) {
		for _, f := range rep.Findings {
			found[f.Gid] = f.Class
		}
		*said = append(*said, slices.Concat(rep.Skipped, rep.PassedOver)...)
	}
	return w, found, said
}

func runWindows(p *drifttest.Pair, w *Scheduler, looks int) {
	p.T.Helper()
	if err := w.Run(p.T.Context(), looks); err != nil {
		p.T.Fatal(err)
	}
}

// TestWhatIsWrittenAfterItsTimeWasLookedAtIsFound: a takeover writes the finishes of a coordinator that was killed, a journal is written
// again after an hour, a clock is wrong: the rows bear times that the watch has passed. Also where another watch goes on.
func TestWhatIsWrittenAfterItsTimeWasLookedAtIsFound(t *testing.T) {
	p := drifttest.NewPair(t, 0, 0)
	w, found, said := newWatch(p, 4*time.Minute)
	early := p.Paid(3, 3*time.Minute)
	p.Append(early)
	p.Apply(early)
	runWindows(p, w, 5)
	if len(found)+len(*said) > 0 || w.at.To < time.Now().Add(-time.Minute).UnixMilli() {
		t.Fatalf("%v %v, up to %d", found, *said, w.at.To)
	}
	for i, ago := range []time.Duration{3 * time.Minute, time.Hour} {
		late := p.Paid(3, ago)
		p.Append(late)
		p.Apply(late)
		p.Alter(&late[1])
		other := &Scheduler{Scanner: w.Scanner, Arbiter: w.Arbiter, Share: 1, Window: w.Window, Settle: w.Settle, Looked: w.Looked}
		runWindows(p, other, 1)
		if len(found) != i+1 || found[string(late[1].Gid)] != RecordAltered {
			t.Fatalf("%v ago: %v, %v", ago, found, *said)
		}
	}
}

// TestWhatCameLateIsNoLagOfItsAge: it has been on its way to the other region for a moment.
func TestWhatCameLateIsNoLagOfItsAge(t *testing.T) {
	p := drifttest.NewPair(t, 0, 0)
	w, found, said := newWatch(p, time.Minute)
	runWindows(p, w, 1)
	p.Append(p.Paid(3, time.Hour))
	runWindows(p, w, 1)
	if len(found)+len(*said) > 0 || len(w.at.Again) != 1 || !w.at.Again[0].Open {
		t.Fatalf("%v, %v, %+v", found, *said, w.at.Again)
	}
	w.at.Again[0].Next = 1
	if w.behind(t.Context()); found[""] != Stale {
		t.Fatalf("it has not come: %v", found)
	}
}

// TestTheWatchFindsARegionThatStandsStill (D19), with the command's defaults: later windows do not wait for it, and what it lacked is
// compared when it has come.
func TestTheWatchFindsARegionThatStandsStill(t *testing.T) {
	p := drifttest.NewPair(t, 0, 0)
	w, found, said := newWatch(p, 16*time.Minute)
	rows := p.Paid(3, 15*time.Minute)
	p.Append(rows)
	p.Publish(rows)
	runWindows(p, w, 17)
	if len(found) != 1 || found[""] != Stale || len(*said) > 0 {
		t.Fatalf("%v, %v", found, *said)
	}
	if w.at.To < time.Now().Add(-time.Minute).UnixMilli() || len(w.at.Again) != 1 || !w.at.Again[0].Open {
		t.Fatalf("it stands at %d with %+v", w.at.To, w.at.Again)
	}
	p.Apply(rows)
	p.Alter(&rows[2])
	w.at.Again[0].Next = 1 // its turn
	w.behind(t.Context())
	if found[string(rows[2].Gid)] != RecordAltered || len(w.at.Again) != 0 {
		t.Fatalf("after the region went on: %v, %v, %+v", found, *said, w.at.Again)
	}
}

// dead is a region that is lost for good.
type dead struct {
	*drifttest.Pair
	name string
}

// Get is Asker's.
func (d dead) Get(ctx context.Context, region, path string) ([]byte, error) {
	if region == d.name {
		return nil, errors.New("no route")
	}
	return d.Pair.Get(ctx, region, path)
}

// Post is Asker's.
func (d dead) Post(ctx context.Context, region, path string, body []byte) ([]byte, error) {
	if region == d.name {
		return nil, errors.New("no route")
	}
	return d.Pair.Post(ctx, region, path, body)
}

// TestTheOthersAreWatchedWhereARegionIsLostForGood: the watch stands while a region does not answer, until an operator leaves it out.
func TestTheOthersAreWatchedWhereARegionIsLostForGood(t *testing.T) {
	p := drifttest.NewPair(t, 0, 0)
	w, found, said := newWatch(p, 4*time.Minute)
	w.Scanner.Ask, w.Scanner.Regions = dead{p, "north"}, []string{"east", "north", "west"}
	rows := p.Paid(3, 3*time.Minute)
	p.Append(rows)
	p.Apply(rows)
	p.Alter(&rows[0])
	slots, note := 0, w.Looked
	w.Looked = func(rep *compare.Report, from, to int64, rest time.Duration) {
		slots += rep.Slots
		note(rep, from, to, rest)
	}
	runWindows(p, w, 1)
	if w.at.To != w.From || len(*said) == 0 || slots == 0 {
		t.Fatalf("it went on without a region that may come back, or did not look at the others: %v", *said)
	}
	if err := w.Scanner.LeaveOut("south"); err == nil {
		t.Fatal("a region that is none was left out")
	}
	if err := w.Scanner.LeaveOut("north"); err != nil {
		t.Fatal(err)
	}
	if name := w.Scanner.RegionName(3); name != "west" {
		t.Fatalf("region 3 is called %q", name)
	}
	*said = nil
	runWindows(p, w, 5)
	if len(*said) > 0 || w.at.To < time.Now().Add(-time.Minute).UnixMilli() || found[string(rows[0].Gid)] != RecordAltered {
		t.Fatalf("up to %d, %v, %v", w.at.To, found, *said)
	}
}

// TestWhatIsNotKeptWholeIsNotTakenForCompared: a region refuses what it cannot sum up,
// and a watch that was away for too long says once what nobody has compared.
func TestWhatIsNotKeptWholeIsNotTakenForCompared(t *testing.T) {
	p := drifttest.NewPair(t, 0, 0)
	for i, s := range []*drifttest.Side{p.East, p.West} {
		s.Mux = drifttest.NewMux(&Served{Journal: s.Journal, Index: i + 1, Bodies: time.Hour})
	}
	w, found, said := newWatch(p, 3*time.Hour)
	rows := p.Paid(3, 2*time.Hour)
	p.Append(rows)
	p.Publish(rows)
	p.Apply(rows)
	if n, err := p.West.Journal.Trim(t.Context(), time.Now().Add(-time.Hour).UnixMilli(), 0, 100); err != nil || n != 3 {
		t.Fatal(n, err)
	}
	rep, err := w.Scanner.Detect(t.Context(), w.From, time.Now().UnixMilli())
	if err != nil || len(rep.Findings) > 0 || len(rep.Skipped) != 2 || !strings.Contains(rep.Skipped[0], "--keep-finished") {
		t.Fatalf("%+v, %v", rep, err)
	}
	runWindows(p, w, 3)
	if len(found) > 0 || len(*said) != 1 || !strings.Contains((*said)[0], "nobody has compared it") || w.at.To < time.Now().Add(-time.Hour).UnixMilli() {
		t.Fatalf("%v, %q", found, *said)
	}
}

// TestWhatComesWhereATimeWasDoneIsNotLeftOut: a time that is due is looked at window after window, and something may come behind that.
func TestWhatComesWhereATimeWasDoneIsNotLeftOut(t *testing.T) {
	half := Due{Span: Span{From: 100, To: 900}, Next: 70, Open: true, Done: 500, Left: Span{From: 120, To: 130}}
	var c Checkpoint
	c.due(half)
	if len(c.Again) != 1 || c.Again[0] != half {
		t.Fatalf("%+v", c.Again)
	}
	c.due(Due{Span: Span{From: 200, To: 201}, Next: 1}, Due{Span: Span{From: 5000, To: 5001}, Next: 1})
	if len(c.Again) != 2 || c.Again[0] != (Due{Span: Span{From: 100, To: 900}, Next: 1, Open: true}) {
		t.Fatalf("%+v", c.Again)
	}
	for i := range int64(3 * dueMax) {
		c.due(Due{Span: Span{From: i * 10_000, To: i*10_000 + 1}, Next: 1})
	}
	if len(c.Again) > dueMax || c.Again[0].From != 0 || c.Again[len(c.Again)-1].To != (3*dueMax-1)*10_000+1 {
		t.Fatalf("%d: %+v", len(c.Again), c.Again)
	}
}
