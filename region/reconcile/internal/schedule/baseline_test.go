package schedule

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/region/journal/sample"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/compare"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/drifttest"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/messages"
	"github.com/lockstep-tx/lockstep/region/registry"
)

// servedBy is a transport that calls a handler.
type servedBy http.HandlerFunc

func (s servedBy) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	s(w, r)
	return w.Result(), nil
}

// withLedger gives a watch one participant in both regions.
func withLedger(w *Scheduler, serve servedBy) {
	w.Scanner.HTTP = &http.Client{Transport: serve}
	w.Scanner.Table = registry.NewTable([]registry.Participant{{Name: "ledger", Can: &registry.Capabilities{Apply: true}, AccountField: "account",
		Endpoints: map[string]string{"east": "http://east", "west": "http://west"}}})
}

// summing serves some sums by second, and no other data.
func summing(t *testing.T, sums map[int64]int64) servedBy {
	return func(w http.ResponseWriter, r *http.Request) {
		var answer any = []any{}
		if r.URL.Path == "/lockstep/check" {
			http.NotFound(w, r)
			return
		}
		if from, err := strconv.ParseInt(r.FormValue("posted_from"), 10, 64); err == nil && r.FormValue("sums") != "" {
			asked := map[int64]int64{}
			for second, sum := range sums {
				if second*1000 >= from {
					asked[second] = sum
				}
			}
			answer = asked
		}
		if err := json.NewEncoder(w).Encode(answer); err != nil {
			t.Error(err)
		}
	}
}

func (w *Scheduler) isDue(at time.Time) bool {
	return slices.ContainsFunc(w.at.Again, func(d Due) bool { return d.From <= at.UnixMilli() && at.UnixMilli() < d.To })
}

// scanOnce returns a scanner that has stored the sums with its first window.
func scanOnce(t *testing.T, p *drifttest.Pair, sums map[int64]int64) *Scheduler {
	first, _, _ := newWatch(p, 10*time.Second)
	withLedger(first, summing(t, sums))
	first.Name, first.Interval, first.Memory = "server", time.Second, &Memory{}
	if err := first.load(t.Context()); err != nil {
		t.Fatal(err)
	}
	first.next(t.Context())
	return first
}

func TestANewScannerComparesWhatWasAlteredBeforeItStarted(t *testing.T) {
	for name, c := range map[string]struct{ survivors, altered bool }{
		"a restart": {false, true}, "a failover": {true, true}, "a restart without damage": {false, false},
	} {
		t.Run(name, func(t *testing.T) {
			p := drifttest.NewPair(t, 0, 0)
			posted, untouched := time.Now().Add(-time.Minute), time.Now().Add(-4*time.Minute)
			sums := map[int64]int64{posted.Unix(): 7, untouched.Unix(): 9}
			first := scanOnce(t, p, sums)
			if c.altered {
				delete(sums, posted.Unix())
			}

			next := &Scheduler{Scanner: first.Scanner, Arbiter: first.Arbiter, Share: 1, Window: time.Minute, From: first.From, Name: "server", Interval: time.Millisecond, Memory: &Memory{}}
			if c.survivors {
				next.Survivors, next.Name, next.Interrupted = true, "survivors", "server"
			}
			if err := next.load(t.Context()); err != nil {
				t.Fatal(err)
			}
			next.next(t.Context())
			next.recheck(t.Context())
			if next.isDue(posted) != c.altered || next.isDue(untouched) {
				t.Errorf("the posting is of %d, and these times are due: %+v", posted.UnixMilli(), next.at.Again)
			}
		})
	}
}

// A failover cancels the scan between noticing a changed sum and comparing its transactions, and later restarts the survivors' scan too.
func TestTheSurvivorsCompareAChangeThatAnInterruptedScanHadNoticed(t *testing.T) {
	p := drifttest.NewPair(t, 0, 0)
	posted := time.Now().Add(-time.Minute)
	sums := map[int64]int64{posted.Unix(): 7}
	first := scanOnce(t, p, sums)
	clear(sums)
	first.recheck(t.Context())

	startSurvivors := func() *Scheduler {
		w := &Scheduler{Scanner: first.Scanner, Arbiter: first.Arbiter, Share: 1, Window: time.Minute, From: first.From, Interval: time.Millisecond,
			Memory: first.Memory, Survivors: true, Name: "survivors", Interrupted: "server"}
		if err := w.load(t.Context()); err != nil {
			t.Fatal(err)
		}
		w.next(t.Context())
		return w
	}
	for _, start := range []string{"first", "second"} {
		if w := startSurvivors(); !w.isDue(posted) {
			t.Fatalf("after the %s start, the posting of %d is not due: %+v", start, posted.UnixMilli(), w.at.Again)
		}
	}
	w := startSurvivors()
	for range 20 {
		w.behind(t.Context())
	}
	if w = startSurvivors(); w.isDue(posted) {
		t.Errorf("the posting is due again after its comparison: %+v", w.at.Again)
	}
}

func TestTheScanAfterARecoveryComparesAChangeThatTheSurvivorsHadNoticed(t *testing.T) {
	p := drifttest.NewPair(t, 0, 0)
	posted := time.Now().Add(-time.Minute)
	sums := map[int64]int64{posted.Unix(): 7}
	template, _, _ := newWatch(p, 10*time.Second)
	withLedger(template, summing(t, sums))
	memory := &Memory{}
	start := func(name, interrupted string) *Scheduler {
		time.Sleep(2 * time.Millisecond) // Baselines are ordered by the millisecond.
		w := &Scheduler{Scanner: template.Scanner, Arbiter: template.Arbiter, Share: 1, Window: time.Minute, From: template.From, Interval: time.Millisecond,
			Memory: memory, Survivors: name == "survivors", Name: name, Interrupted: interrupted}
		if err := w.load(t.Context()); err != nil {
			t.Fatal(err)
		}
		w.next(t.Context())
		return w
	}
	start("server", "survivors")
	survivors := start("survivors", "server")
	clear(sums)
	survivors.recheck(t.Context())

	if w := start("server", "survivors"); !w.isDue(posted) {
		t.Errorf("the posting of %d is not due: %+v", posted.UnixMilli(), w.at.Again)
	}
}

func TestAnAlteredPostingOfASlowTransactionIsComparedAgain(t *testing.T) {
	p := drifttest.NewPair(t, 0, 0)
	begun := time.Now().Add(-50 * time.Second)
	rows := []engine.Row{p.Maker.Row(sample.Payment{Gid: "{a}slow", BegunAt: begun.UnixMilli(), Delay: 25 * time.Second})}
	p.Rows = rows
	p.Append(rows)
	p.Publish(rows)
	p.Apply(rows)
	sums := map[int64]int64{begun.Unix() + 1: 7}
	w, _, _ := newWatch(p, 55*time.Second)
	withLedger(w, summing(t, sums))
	w.Interval, w.Memory = time.Second, &Memory{}
	if err := w.load(t.Context()); err != nil {
		t.Fatal(err)
	}
	w.next(t.Context())
	finished := time.UnixMilli(rows[0].FinishedAt)
	w.at.Again = nil // This ledger has none of the transaction's branches.
	clear(sums)
	w.recheck(t.Context())
	if finished.Sub(begun) < 4*messages.FinishTime || !w.isDue(finished) {
		t.Errorf("the transaction lived from %d to %d, and these times are due: %+v", begun.UnixMilli(), finished.UnixMilli(), w.at.Again)
	}
}

func TestASweepThatFailsIsReportedUntilItWorks(t *testing.T) {
	w, _, _ := newWatch(drifttest.NewPair(t, 0, 0), time.Minute)
	broken := true
	withLedger(w, func(to http.ResponseWriter, r *http.Request) {
		if broken && r.URL.Host == "east" {
			http.Error(to, "no such column", http.StatusInternalServerError)
		} else if err := json.NewEncoder(to).Encode(map[string]any{"screened": 0}); err != nil {
			t.Error(err)
		}
	})
	w.Interval = time.Nanosecond
	var reported []string
	w.Looked = func(rep *compare.Report, _, _ int64, _ time.Duration) { reported = rep.Skipped }
	w.sweep(t.Context())
	if len(reported) != 1 || !strings.Contains(reported[0], "balances of ledger in east") || !strings.Contains(reported[0], "no such column") {
		t.Errorf("while it fails, the report is %q", reported)
	}
	broken = false
	w.sweep(t.Context())
	if len(reported) != 0 {
		t.Errorf("once it works, the report is %q", reported)
	}
	now := time.Now()
	if got := (Sweep{Began: now.Add(-time.Hour).UnixMilli(), TookMillis: 5}).Expected(now); got < time.Hour {
		t.Errorf("a sweep that last began an hour ago is said to take %v", got)
	}
}
