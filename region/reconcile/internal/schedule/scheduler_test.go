package schedule

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockstep-tx/lockstep/region/arbiter/arbitertest"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/compare"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/drifttest"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/findings"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/messages"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/serve"
)

// newWatch is one as the command makes it with its defaults, that does not rest. It notes what it found, and what it said besides.
func newWatch(p *drifttest.Pair, since time.Duration) (w *Scheduler, found map[string]findings.Class, said *[]string) {
	p.T.Helper()
	a, _ := arbitertest.Start(p.T)
	r := newScanner(p)
	r.StaleAfter = 10 * time.Minute
	w = &Scheduler{Scanner: r, Arbiter: a, Share: 1, Window: time.Minute, Settle: time.Second, From: time.Now().Add(-since).UnixMilli()}
	found, said = map[string]findings.Class{}, &[]string{}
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
		if len(found) != i+1 || found[string(late[1].Gid)] != findings.RecordAltered {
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
	if w.behind(t.Context()); found[""] != findings.Stale {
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
	if len(found) != 1 || found[""] != findings.Stale || len(*said) > 0 {
		t.Fatalf("%v, %v", found, *said)
	}
	if w.at.To < time.Now().Add(-time.Minute).UnixMilli() || len(w.at.Again) != 1 || !w.at.Again[0].Open {
		t.Fatalf("it stands at %d with %+v", w.at.To, w.at.Again)
	}
	p.Apply(rows)
	p.Alter(&rows[2])
	w.at.Again[0].Next = 1 // its turn
	w.behind(t.Context())
	if found[string(rows[2].Gid)] != findings.RecordAltered || len(w.at.Again) != 0 {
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
	if len(*said) > 0 || w.at.To < time.Now().Add(-time.Minute).UnixMilli() || found[string(rows[0].Gid)] != findings.RecordAltered {
		t.Fatalf("up to %d, %v, %v", w.at.To, found, *said)
	}
}

// TestWhatIsNotKeptWholeIsNotTakenForCompared: a region refuses what it cannot sum up,
// and a watch that was away for too long says once what nobody has compared.
func TestWhatIsNotKeptWholeIsNotTakenForCompared(t *testing.T) {
	p := drifttest.NewPair(t, 0, 0)
	for i, s := range []*drifttest.Side{p.East, p.West} {
		s.Mux = drifttest.NewMux(&serve.Served{Journal: s.Journal, Index: i + 1, Bodies: time.Hour})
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
	half := Due{Span: messages.Span{From: 100, To: 900}, Next: 70, Open: true, Done: 500, Left: messages.Span{From: 120, To: 130}}
	var c Checkpoint
	c.due(half)
	if len(c.Again) != 1 || c.Again[0] != half {
		t.Fatalf("%+v", c.Again)
	}
	c.due(Due{Span: messages.Span{From: 200, To: 201}, Next: 1}, Due{Span: messages.Span{From: 5000, To: 5001}, Next: 1})
	if len(c.Again) != 2 || c.Again[0] != (Due{Span: messages.Span{From: 100, To: 900}, Next: 1, Open: true}) {
		t.Fatalf("%+v", c.Again)
	}
	for i := range int64(3 * dueMax) {
		c.due(Due{Span: messages.Span{From: i * 10_000, To: i*10_000 + 1}, Next: 1})
	}
	if len(c.Again) > dueMax || c.Again[0].From != 0 || c.Again[len(c.Again)-1].To != (3*dueMax-1)*10_000+1 {
		t.Fatalf("%d: %+v", len(c.Again), c.Again)
	}
}

func TestALongScanRestsBetweenItsPages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const page = 150 * time.Millisecond
		w := &Scheduler{Share: 0.25, Interval: time.Minute}
		rep, begun := compare.NewReport(0, w.pacer()), time.Now()
		var rests []time.Duration
		for range 5 {
			time.Sleep(page)
			before := time.Now()
			rep.Pace(t.Context())
			rests = append(rests, time.Since(before))
		}
		rests = append(rests, w.restAfter(rep, begun))
		if want := []time.Duration{0, 6 * page, 0, 6 * page, 0, 3 * page}; !slices.Equal(rests, want) {
			t.Errorf("rested %v, want %v", rests, want)
		}
	})
}

func TestABackgroundScanDoesNotReopenWhatWasRepairedMeanwhile(t *testing.T) {
	a, _ := arbitertest.Cluster(t, 1)
	finding, repairedAt := findings.Finding{Class: findings.AmountAltered, Region: "west", Account: "ann", Repair: "set the counters"}, time.Now()
	saved, err := findings.Save(t.Context(), a, []findings.Finding{finding}, repairedAt)
	if err != nil {
		t.Fatal(err)
	}
	saved[0].Status, saved[0].RepairedMillis = findings.Repaired, repairedAt.UnixMilli()
	if err := findings.Put(t.Context(), &saved[0], a); err != nil {
		t.Fatal(err)
	}
	w := &Scheduler{Arbiter: a, Interval: time.Minute}
	for _, scan := range []struct {
		began time.Time
		want  findings.Status
	}{{repairedAt.Add(-time.Second), findings.Repaired}, {repairedAt.Add(time.Minute), findings.Open}} {
		w.keep(t.Context(), nil, &compare.Report{Findings: []findings.Finding{finding}, Behind: true}, scan.began)
		if list, err := findings.List(t.Context(), a); err != nil || list[0].Status != scan.want {
			t.Errorf("%+v, %v; want %s", list, err, scan.want)
		}
	}
}

func TestAWatchOfTheSurvivorsReportsNothingThatTheFailedRegionMayExplain(t *testing.T) {
	w := &Scheduler{Survivors: true, From: 1000}
	hold := findings.OpenHold{ID: "1", Gid: "lost", Branch: "01", Since: 2000}
	ofHold := *hold.Finding(findings.LostConfirm, "west", "payments")
	ofHold.Scan.At = 2000
	for name, c := range map[string]struct {
		finding  findings.Finding
		reported bool
	}{
		"an altered posting":                 {findings.Finding{Class: findings.LegAltered, Participant: "payments", Gid: "paid", Branch: "01", Scan: findings.ScanNotes{At: 2000}}, true},
		"an altered balance":                 {findings.Finding{Class: findings.AmountAltered, Participant: "payments", Account: "ann"}, true},
		"an altered journal row":             {findings.Finding{Class: findings.RecordAltered, Gid: "paid", Scan: findings.ScanNotes{At: 2000}}, true},
		"an event from before the failover":  {findings.Finding{Class: findings.EventMissing, Gid: "last", Scan: findings.ScanNotes{At: 999}}, false},
		"an event that has not arrived":      {findings.Finding{Class: findings.Stale, Gid: "late", Scan: findings.ScanNotes{At: 2000}}, false},
		"a hold of an unknown transaction":   {*hold.Finding(findings.TxMissing, "west", "payments"), false},
		"a hold whose end has not been sent": {ofHold, false},
		"an invariant":                       {findings.Finding{Class: findings.Invariant, Participant: "payments", Account: "payments"}, false},
	} {
		if reported := len(w.withoutFailoverEffects([]findings.Finding{c.finding})) == 1; reported != c.reported {
			t.Errorf("%s: reported is %v", name, reported)
		}
	}
}

func TestAWatchOfTheSurvivorsBeginsAtTheFailover(t *testing.T) {
	p := drifttest.NewPair(t, 0, 0)
	before, after := p.Peak(3, 10*time.Minute), p.Peak(3, 30*time.Second)
	p.Alter(&before[2])
	p.Alter(&after[0])
	w, found, said := newWatch(p, time.Minute)
	w.Scanner.Ask, w.Scanner.Regions = dead{p, "north"}, []string{"east", "north", "west"}
	if err := w.Scanner.LeaveOut("north"); err != nil {
		t.Fatal(err)
	}
	w.Survivors, w.Name, w.Memory = true, "survivors", &Memory{}
	if _, err := put(t.Context(), w.Arbiter, w.Name, &Checkpoint{To: 1, At: 1}, nil, 0); err != nil { // An earlier failover has left it.
		t.Fatal(err)
	}
	runWindows(p, w, 1)
	if len(found) != 1 || found[string(after[0].Gid)] != findings.RecordAltered || len(*said) > 0 {
		t.Errorf("found %v; not compared: %v", found, *said)
	}
}
