package truth

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
	"github.com/lockstep-tx/lockstep/chaos/proc"
)

const (
	sampleEvery = 2 * time.Second
	// namedRest is the time for which status is not read again after it has named a problem.
	namedRest = 6 * time.Second
	// faultShows is the time after which a new fault has failed requests, even if they have to time out.
	faultShows = 5 * time.Second
)

// Watcher compares status with what clients experience. It reads status only while they fail, so a healthy load pays nothing for it.
type Watcher struct {
	deployment *proc.Deployment
	count      func() Counts
	standing   []string
	began      time.Time
	stop       func()

	// mu is held while a sample is taken, which keeps the samples in order.
	mu        sync.Mutex
	samples   []sample
	restUntil time.Duration
	violation error
}

// Watch starts a Watcher. It makes one call of count at a time.
// standing names the parts that fail throughout and that no request needs. Status counts as green if it blames only those.
func Watch(ctx context.Context, d *proc.Deployment, count func() Counts, standing ...string) *Watcher {
	ctx, cancel := context.WithCancel(ctx)
	w := &Watcher{deployment: d, count: count, standing: standing, began: time.Now(), samples: []sample{{Counts: count()}}}
	var running sync.WaitGroup
	running.Go(func() {
		for bench.Sleep(ctx, sampleEvery) == nil {
			w.mu.Lock()
			w.observe(ctx, false)
			w.mu.Unlock()
		}
	})
	w.stop = func() {
		cancel()
		running.Wait()
	}
	return w
}

// observe takes a sample and judges it. The caller holds mu.
func (w *Watcher) observe(ctx context.Context, alwaysRead bool) sample {
	w.samples = append(w.samples, sample{at: time.Since(w.began), Counts: w.count()})
	s := &w.samples[len(w.samples)-1]
	if alwaysRead || s.at >= w.restUntil && failing(w.samples) {
		ctx, cancel := context.WithTimeout(ctx, namingLimit)
		defer cancel()
		output, err := w.deployment.Tool(ctx, "region", "status", "-o", "json", "--context", w.deployment.OperatorFile())
		s.problem = problemIn(output, err, w.standing...)
		if s.green = s.problem == ""; !s.green {
			w.restUntil = time.Since(w.began) + namedRest
		}
	}
	if w.violation == nil {
		w.violation = judge(w.samples)
	}
	return *s
}

// Settle keeps its caller from ending a fault before the promise could be judged. It returns when status names a problem,
// when clients are not failing, or with the violation. If ctx ends, it returns no violation.
func (w *Watcher) Settle(ctx context.Context) (problem string, violation error) {
	for began := time.Now(); ctx.Err() == nil; {
		w.mu.Lock()
		problem, violation = w.observe(ctx, true).problem, w.violation
		harmless := time.Since(began) > faultShows && !failing(w.samples)
		w.mu.Unlock()
		if problem != "" || violation != nil || harmless || bench.Sleep(ctx, sampleEvery) != nil {
			break
		}
	}
	return problem, violation
}

// Stop ends the watch. It returns a summary of it, and the first violation of Promise.
func (w *Watcher) Stop() (summary string, violation error) {
	w.stop()
	w.mu.Lock()
	defer w.mu.Unlock()
	var readings int
	var longest time.Duration
	for i, s := range w.samples {
		if s.green || s.problem != "" {
			readings++
		}
		if first := greenSince(w.samples[:i+1]); first <= i {
			longest = max(longest, s.at-w.samples[first].at)
		}
	}
	return fmt.Sprintf("status was read %d times, and was green for at most %v while clients failed", readings, longest.Round(time.Second)), w.violation
}

// problemIn returns what the output of region status names as a cause of failures, or "" if it is green.
func problemIn(output string, failure error, standing ...string) string {
	type issue struct {
		Summary  string
		Critical bool
		Part     struct{ Name string }
	}
	var regions []struct {
		Region, State string
		Lost          int
		Issues        []issue
	}
	if err := errors.Join(failure, json.NewDecoder(strings.NewReader(output)).Decode(&regions)); err != nil || len(regions) == 0 {
		return fmt.Sprint("no status: ", err)
	}
	namesCause := func(i issue) bool { return i.Critical && !slices.Contains(standing, i.Part.Name) }
	for _, r := range regions {
		if i := slices.IndexFunc(r.Issues, namesCause); i >= 0 {
			return r.Issues[i].Summary
		}
		// Operators keep traffic away from such a region, so it is no critical issue. The suite's clients still call it.
		if r.Lost > 0 && r.State == "unreachable" {
			return r.Region + " was failed over and is unreachable"
		}
	}
	return ""
}
