package main

import (
	"fmt"
	"time"
)

// results are the figures of one case.
type results struct {
	peak, bytesPerPayment    float64
	merchantWait, regionWait time.Duration
	scan, untilProtected     time.Duration
	ended, current           time.Duration // daily reports
	outage, near, far        outage
	// memory is the largest resident size of any process, in bytes. largest names that process.
	memory  int64
	largest string
}

func (r *results) noteMemory(name string, bytes int64) {
	if bytes > r.memory {
		r.memory = bytes
		r.largest = name
	}
}

func (b *historyCmd) report(small, large *results) {
	fmt.Printf("\n== %d orders against %d\n", b.Large, b.Small)
	ratio := func(what string, small, large time.Duration) {
		b.targets.AtMost(what+", against the small case", "%.2f", large.Seconds()/small.Seconds(), 1.5)
	}
	b.targets.AtLeast("payments per second, against the small case", "%.2f", large.peak/small.peak, 0.8)
	if b.selected("failover") {
		ratio("failover to first payment", small.outage.failover, large.outage.failover)
		ratio("a region's return", small.outage.recovery, large.outage.recovery)
	}
	if b.selected("report") {
		b.targets.AtMost("the report of an ended day, against the small case", "%.2f", large.ended.Seconds()/small.ended.Seconds(), 2)
		b.targets.AtMost("the report of the current day, against the small case", "%.2f", large.current.Seconds()/small.current.Seconds(), 2)
	}
	if b.selected("scan") {
		ratio("an incremental scan", small.scan, large.scan)
	}
	if b.selected("backlog") {
		b.targets.AtMost(fmt.Sprintf("failover with %d unapplied: added by %v per round trip", b.Backlog, b.Delay), "%.2f s", (large.far.failover - large.near.failover).Seconds(), 3)
	}
	large.noteMemory(small.largest, small.memory)
	b.reportLimits(large)
}

// reportLimits judges the targets that need no comparison.
func (b *historyCmd) reportLimits(r *results) {
	if b.selected("handover") {
		b.targets.AtMost("slowest payment in a handover of the largest merchant", "%.2f s", r.merchantWait.Seconds(), 2)
		b.targets.AtMost("slowest payment in a handover of all slots", "%.2f s", r.regionWait.Seconds(), 2)
	}
	if b.selected("rejoin") {
		b.targets.AtMost("from a region's start until the deployment is protected", "%.1f s", r.untilProtected.Seconds(), rejoinTarget.Seconds())
	}
	b.targets.AtMost("memory of the largest process, "+r.largest, "%.0f MB", float64(r.memory)/1e6, 512)
}
