package demo

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/server"
	"github.com/lockstep-tx/lockstep/deploy/local/web"
)

// second is what was seen of one region in one second.
type second struct {
	At     float64 `json:"at"`   // seconds since the start
	Rate   float64 `json:"rate"` // payments a second
	Lag    int64   `json:"lag"`  // milliseconds behind the others, the most; -1 when it did not answer
	Copies uint64  `json:"copies"`
}

// event is something that happened, for the timeline.
type event struct {
	At   float64 `json:"at"`
	Lane string  `json:"lane"` // a region, or ""
	Kind string  `json:"kind"`
	Text string  `json:"text"`
}

// watcher asks the regions how they stand, about once a second, and tells it.
type watcher struct {
	d    *demo
	stop context.CancelFunc
	wg   sync.WaitGroup

	mu      sync.Mutex
	seconds map[string][]second
	events  []event
}

// mark notes an event for the timeline.
func (w *watcher) mark(lane, kind, format string, args ...any) {
	w.markAt(time.Now(), lane, kind, fmt.Sprintf(format, args...))
}

// markAt notes an event that may precede others.
func (w *watcher) markAt(at time.Time, lane, kind, text string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.events = append(w.events, event{at.Sub(w.d.start).Seconds(), lane, kind, text})
	slices.SortStableFunc(w.events, func(a, b event) int { return cmp.Compare(a.At, b.At) })
}

func (w *watcher) start(ctx context.Context) {
	ctx, w.stop = context.WithCancel(ctx)
	w.wg.Go(func() {
		tick := time.NewTicker(time.Second)
		defer tick.Stop()
		last, before := time.Now(), map[string]int64{}
		for {
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
			}
			took := time.Since(last).Seconds()
			last = time.Now()
			w.look(ctx, took, before)
		}
	})
}

func (w *watcher) halt() {
	if w.stop != nil {
		w.stop()
	}
	w.wg.Wait()
	w.d.console.progress(0, "")
}

// look asks every region once and prints the progress line.
func (w *watcher) look(ctx context.Context, took float64, before map[string]int64) {
	var parts []string
	for _, r := range w.d.world.regions {
		made := w.d.load.made[r.name].Load()
		s := second{At: time.Since(w.d.start).Seconds(), Rate: float64(made-before[r.name]) / took, Lag: -1}
		before[r.name] = made
		st, err := regionStatus(ctx, r)
		if err != nil {
			parts = append(parts, r.name+" down")
		} else {
			s.Lag, s.Copies = worst(st), st.ApplyLag
			parts = append(parts, fmt.Sprintf("%s %.0f/s, lag %d ms", r.name, s.Rate, s.Lag))
		}
		w.mu.Lock()
		w.seconds[r.name] = append(w.seconds[r.name], s)
		w.mu.Unlock()
	}
	if ctx.Err() == nil {
		w.d.console.progress(time.Since(w.d.start), fmt.Sprintf("    %s | %d orders open", strings.Join(parts, " | "), w.d.load.waiting.Load()))
	}
}

func worst(st *server.RegionStatus) int64 {
	var n int64
	for _, o := range st.Origins {
		n = max(n, o.LagMillis)
	}
	return n
}

// regionStatus asks a region's coordinator.
func regionStatus(ctx context.Context, r *region) (*server.RegionStatus, error) {
	st := &server.RegionStatus{}
	return st, r.readAdmin(ctx, "/v1/region/status", 2*time.Second, st)
}

// readAdmin decodes the answer of a route of the coordinator's admin API.
func (r *region) readAdmin(ctx context.Context, path string, limit time.Duration, answer any) error {
	return web.Request{URL: "http://" + r.addr.Admin + path, Limit: limit}.Decode(ctx, answer)
}
