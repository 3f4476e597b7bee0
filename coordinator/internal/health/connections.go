package health

import (
	"cmp"
	"slices"
	"sync"
	"time"
)

// This file keeps what one coordinator's probes find. Comparing coordinators tells a failed server from a failed way to it.

const (
	// slowAfter is far above a round trip between two regions.
	slowAfter = 500 * time.Millisecond
	// forgetAfter drops a target that is no longer probed.
	forgetAfter = 12 * time.Second
)

// Database is the kind of a Target that is reached through a participant.
const Database Kind = "database of participant"

// Target is what a coordinator probes.
type Target struct {
	Kind   Kind   `json:"kind"`
	Region string `json:"region,omitempty"`
	Name   string `json:"name,omitempty"`
}

func (t Target) String() string {
	return Component{Kind: t.Kind, Region: t.Region, Name: t.Name}.String()
}

// Connection describes a target whose last probes have all failed, or have all been slow.
type Connection struct {
	Target
	// Error is empty for a slow target, whose last probe has taken TookMillis.
	Error      string `json:"error,omitempty"`
	TookMillis int64  `json:"took_ms,omitempty"`
	// ForMillis is the time from the first of those probes to the last.
	ForMillis int64 `json:"for_ms"`
}

// Connections is safe for concurrent use, and its zero value is ready.
type Connections struct {
	mu       sync.Mutex
	troubled map[Target]probeSeries
}

type probeSeries struct {
	first, last time.Time
	took        time.Duration
	err         error
}

// Note takes a probe's result.
func (c *Connections) Note(target Target, took time.Duration, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err == nil && took < slowAfter {
		delete(c.troubled, target)
		return
	}
	now, before := time.Now(), c.troubled[target]
	series := probeSeries{first: now, last: now, took: took, err: err}
	if continues := now.Sub(before.last) < forgetAfter && (before.err == nil) == (err == nil); continues {
		series.first = before.first
	}
	if c.troubled == nil {
		c.troubled = map[Target]probeSeries{}
	}
	c.troubled[target] = series
}

// Troubled leaves out a target after only one bad probe.
func (c *Connections) Troubled() (all []Connection) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for target, series := range c.troubled {
		found := Connection{Target: target, TookMillis: series.took.Milliseconds(), ForMillis: series.last.Sub(series.first).Milliseconds()}
		if series.err != nil {
			found.Error = series.err.Error()
		}
		if time.Since(series.last) >= forgetAfter {
			delete(c.troubled, target)
		} else if found.ForMillis > 0 {
			all = append(all, found)
		}
	}
	slices.SortFunc(all, func(a, b Connection) int { return cmp.Compare(a.String(), b.String()) })
	return all
}
