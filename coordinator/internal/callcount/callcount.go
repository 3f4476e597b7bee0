// Package callcount counts a coordinator's timely, late and failed calls over the last survival.Window.
package callcount

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/lockstep-tx/lockstep/region/survival"
)

const (
	bucketSpan = 250 * time.Millisecond
	buckets    = int64(survival.Window / bucketSpan)
	// usageCalls is how many of the latest real calls say which participants are in use.
	usageCalls = 1000
	// forgetAfter drops a part that is no longer called.
	forgetAfter = time.Minute
)

// Key names a part.
type Key struct {
	Kind         survival.PartKind
	Region, Name string
}

// Outcome is the result of a call.
type Outcome int

const (
	// Succeeded includes a refusal for a business reason.
	Succeeded Outcome = iota
	// Failed means that the part gave no usable answer.
	Failed
	// Neutral says nothing about the part, as when the caller has given up or the account has moved. Such a call counts only if it was late.
	Neutral
)

// Counter is safe for concurrent use, and its zero value is ready.
type Counter struct {
	mu    sync.Mutex
	parts map[Key]*tally
	// used is a ring of the participants of the latest real calls, and calls counts all of those so far.
	used  [usageCalls]string
	calls int
}

type tally struct {
	buckets [buckets]bucket
	waiting map[*Call]struct{}
	usedAt  time.Time
	// crowdedSince is when two calls were first waiting together since the last success. It is zero while none waits.
	crowdedSince time.Time
	// clearedAt is when a call last succeeded, or left none waiting. No later stall begins before that.
	clearedAt time.Time
	// stalls are the recent ones that have ended.
	stalls []period
}

type period struct{ from, until time.Time }

// stall returns the stall that lasts until now, if there is one.
func (t *tally) stall(now time.Time) []period {
	if t.crowdedSince.IsZero() || now.Sub(t.crowdedSince) <= survival.LateAfter {
		return nil
	}
	return []period{{t.crowdedSince, now}}
}

func (t *tally) recentStalls(now time.Time) []period {
	t.stalls = slices.DeleteFunc(t.stalls, func(p period) bool { return now.Sub(p.until) > survival.Window })
	return t.stalls
}

func (t *tally) stalledFor(now time.Time) (stalled time.Duration) {
	for _, p := range slices.Concat(t.recentStalls(now), t.stall(now)) {
		stalled += min(p.until.Sub(p.from), survival.Window-now.Sub(p.until))
	}
	return stalled
}

type bucket struct {
	number int64
	survival.Calls
}

func bucketOf(at time.Time) int64 { return at.UnixNano() / int64(bucketSpan) }

// add ignores a time that has left the ring.
func (t *tally) add(at time.Time, calls survival.Calls) {
	number := bucketOf(at)
	b := &t.buckets[number%buckets]
	if b.number < number {
		*b = bucket{number: number}
	}
	if b.number == number {
		b.Add(calls)
	}
}

// Call is in progress until End.
type Call struct {
	counter *Counter
	tally   *tally
	began   time.Time
	isProbe bool
}

// Begin counts the first attempt of a client's call.
func (c *Counter) Begin(key Key) *Call { return c.begin(key, time.Now(), false) }

// BeginProbe counts a call that is no demand.
func (c *Counter) BeginProbe(key Key) *Call { return c.begin(key, time.Now(), true) }

// Note counts a client's call that has already ended.
func (c *Counter) Note(key Key, took time.Duration, outcome Outcome) {
	c.begin(key, time.Now().Add(-took), false).End(outcome)
}

func (c *Counter) begin(key Key, at time.Time, isProbe bool) *Call {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.parts == nil {
		c.parts = map[Key]*tally{}
	}
	t := c.parts[key]
	if t == nil {
		t = &tally{waiting: map[*Call]struct{}{}}
		c.parts[key] = t
	}
	call := &Call{c, t, at, isProbe}
	t.waiting[call] = struct{}{}
	t.usedAt = at
	if len(t.waiting) > 1 && t.crowdedSince.IsZero() {
		t.crowdedSince = at
		if t.clearedAt.After(at) { // A call that is noted after its end may have begun before other calls succeeded.
			t.crowdedSince = t.clearedAt
		}
	}
	if !isProbe {
		t.add(at, survival.Calls{Demand: 1})
		c.used[c.calls%usageCalls] = key.Name
		c.calls++
	}
	return call
}

// End must be called once. A late call is dated when it became late, so that a stall leaves the window soon after it has ended.
func (c *Call) End(outcome Outcome) {
	now, lateAt := time.Now(), c.began.Add(survival.LateAfter)
	c.counter.mu.Lock()
	defer c.counter.mu.Unlock()
	delete(c.tally.waiting, c)
	if outcome == Succeeded || len(c.tally.waiting) == 0 {
		c.tally.stalls = append(c.tally.recentStalls(now), c.tally.stall(now)...)
		c.tally.crowdedSince, c.tally.clearedAt = time.Time{}, now
	}
	switch {
	case now.After(lateAt):
		c.tally.add(lateAt, survival.Calls{Late: 1})
	case outcome == Succeeded:
		c.tally.add(now, survival.Calls{Timely: 1})
	case outcome == Failed:
		c.tally.add(now, survival.Calls{Failed: 1})
	}
	if outcome == Succeeded && !c.isProbe {
		c.tally.add(now, survival.Calls{Served: 1})
	}
}

// Parts returns the counts in a fixed order. They include the calls that are late and still waiting.
func (c *Counter) Parts() (parts []survival.Part) {
	now := time.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.parts, func(_ Key, t *tally) bool { return len(t.waiting) == 0 && now.Sub(t.usedAt) > forgetAfter })
	for key, t := range c.parts {
		part := survival.Part{Kind: key.Kind, Region: key.Region, Name: key.Name}
		for _, b := range t.buckets {
			if bucketOf(now)-b.number < buckets {
				part.Add(b.Calls)
			}
		}
		part.StalledMillis = t.stalledFor(now).Milliseconds()
		for call := range t.waiting {
			if now.Sub(call.began) > survival.LateAfter {
				part.Late++
			}
		}
		parts = append(parts, part)
	}
	slices.SortFunc(parts, func(a, b survival.Part) int {
		return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Region, b.Region), cmp.Compare(a.Name, b.Name))
	})
	return parts
}

// Usage returns survival.Report.Usage.
func (c *Counter) Usage() map[string]int {
	c.mu.Lock()
	defer c.mu.Unlock()
	usage := map[string]int{}
	for _, name := range c.used[:min(c.calls, usageCalls)] {
		usage[name]++
	}
	return usage
}
