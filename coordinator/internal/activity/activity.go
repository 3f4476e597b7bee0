// Package activity keeps the last minutes of a coordinator's traffic in memory, for the console's charts.
// Unlike the Prometheus metrics it distinguishes participants, whose number it limits.
package activity

import (
	"maps"
	"regexp"
	"slices"
	"sync"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
)

const (
	// Path is the admin route that returns a coordinator's buckets.
	Path = "/v1/activity"
	// Step is the length of a bucket. Kept is the number of buckets.
	Step = 2 * time.Second
	Kept = 451

	participantsMax = 20
	// Others collects the calls to participants beyond the limit.
	Others = "(others)"
)

// bounds are the upper limits of the latency histogram, in milliseconds. Slower samples count towards the last.
var bounds = [...]float64{1, 2, 5, 10, 20, 50, 100, 200, 500, 1000, 2000, 5000, 10000, 30000, 60000}

// testWrite matches the gids with which a move or a verification tests a slot.
var testWrite = regexp.MustCompile(`^\{c\d+\}canary-[0-9a-f-]{36}$`)

// Counts describes the transactions or calls in one bucket.
type Counts struct {
	Succeeded int              `json:"succeeded"`
	Latency   [len(bounds)]int `json:"latency"`
	// Failed counts the requests without an outcome. An abort is neither that nor a success.
	Failed int `json:"failed,omitempty"`
}

func (c Counts) with(succeeded bool, millis float64) Counts {
	if succeeded {
		c.Succeeded++
	}
	i, _ := slices.BinarySearch(bounds[:], millis)
	c.Latency[min(i, len(bounds)-1)]++
	return c
}

// Bucket covers one Step. Start is in Unix milliseconds.
type Bucket struct {
	Start        int64             `json:"start"`
	Transactions Counts            `json:"transactions"`
	Calls        map[string]Counts `json:"calls"`
}

// Recorder is an engine.Observer that passes every event on to another one.
type Recorder struct {
	engine.Observer
	// Participant names the participant behind a branch URL.
	Participant func(url string) string

	mu      sync.Mutex
	buckets [Kept]Bucket
}

// current returns the bucket for now. The caller holds mu.
func (r *Recorder) current() *Bucket {
	n := time.Now().UnixMilli() / Step.Milliseconds()
	b := &r.buckets[n%Kept]
	if start := n * Step.Milliseconds(); b.Start != start {
		*b = Bucket{Start: start, Calls: map[string]Counts{}}
	}
	return b
}

// Changed counts a finished transaction. Lockstep's test writes are not traffic, so the metrics do not get them either.
func (r *Recorder) Changed(c engine.Change) {
	if c.Mode == txn.ModeXA && testWrite.MatchString(string(c.Gid)) {
		return
	}
	r.Observer.Changed(c)
	if !c.Phase.Finished() {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	b := r.current()
	b.Transactions = b.Transactions.with(c.Phase.Commit(), float64(c.At-c.BegunAt))
}

// Failed counts a request or a read that has failed, and may never finish a transaction.
func (r *Recorder) Failed(took time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	b := r.current()
	b.Transactions = b.Transactions.with(false, took.Seconds()*1000)
	b.Transactions.Failed++
}

// Called counts a branch call that was sent.
func (r *Recorder) Called(result engine.CallResult, fails int) {
	r.Observer.Called(result, fails)
	if result.Outcome == txn.Deferred {
		return
	}
	name := r.Participant(result.Call.URL)
	r.mu.Lock()
	defer r.mu.Unlock()
	calls := r.current().Calls
	if _, known := calls[name]; !known && len(calls) >= participantsMax {
		name = Others
	}
	calls[name] = calls[name].with(result.Outcome == txn.Done, result.Took.Seconds()*1000)
}

// Buckets returns a copy of the buckets that have had traffic.
func (r *Recorder) Buckets() []Bucket {
	r.mu.Lock()
	defer r.mu.Unlock()
	out := []Bucket{}
	for _, b := range r.buckets {
		if b.Start != 0 {
			b.Calls = maps.Clone(b.Calls)
			out = append(out, b)
		}
	}
	return out
}
