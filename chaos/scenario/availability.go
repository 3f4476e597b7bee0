package scenario

import (
	"maps"
	"math"
	"slices"

	"github.com/lockstep-tx/lockstep/chaos/history"
	"github.com/lockstep-tx/lockstep/chaos/internal/availability"
)

// This file derives a result's figures from the trace of clients that repeat their requests.

// Phase counts the attempts before, during or after a scenario's faults. A result lists only phases that had attempts.
type Phase struct {
	Name string `json:"name"`
	// Region is the region to which the attempts were sent, or "" for all regions.
	Region    string `json:"region,omitempty"`
	Attempts  int    `json:"attempts"`
	Committed int    `json:"committed"`
	Declined  int    `json:"declined"`
	// Latency is that of the answered attempts.
	Latency Latency `json:"latency"`
}

// Answered is the number of attempts that got an outcome.
func (p Phase) Answered() int { return p.Committed + p.Declined }

// Share is the answered share of the attempts. It is rounded down to a thousandth, so that a failure never shows as 100 %.
func (p Phase) Share() float64 { return float64(1000*p.Answered()/max(1, p.Attempts)) / 1000 }

// Measure sets the result's plot, rates and availability. A rate for which the trace has no data stays 0.
func (r *Result) Measure(t availability.Trace) {
	r.Timeline, r.Latencies, r.Windows, r.Marks, r.Unmarked = Timeline(t.Ops), latencies(t.Ops), t.Windows, t.Marks, t.Unmarked
	var injected, healed int64 = math.MaxInt64, 0
	for _, w := range t.Windows {
		if injected, healed = min(injected, w.Injected), max(healed, w.Healed); w.Healed == 0 {
			healed = math.MaxInt64
		}
	}
	var before, during, after []history.Op
	byRegion := map[string][]history.Op{}
	for _, op := range t.Ops {
		switch {
		case op.End < injected:
			before = append(before, op)
		case op.Start >= healed:
			after = append(after, op)
		default:
			during, byRegion[op.Region] = append(during, op), append(byRegion[op.Region], op)
		}
	}
	r.addPhase("before", "", before)
	r.addPhase("during", "", during)
	for _, region := range slices.Sorted(maps.Keys(byRegion)) {
		r.addPhase("during", region, byRegion[region])
	}
	r.addPhase("after", "", after)
	if len(before) > 0 && len(t.Windows) > 0 {
		r.measureRates(t.Ops, injected, healed)
	}
}

func (r *Result) addPhase(name, region string, ops []history.Op) {
	if len(ops) == 0 {
		return
	}
	p := Phase{Name: name, Region: region, Attempts: len(ops)}
	var took []int64
	for _, op := range ops {
		if op.Outcome != history.OK {
			continue
		}
		if took = append(took, op.End-op.Start); op.Value == history.Committed {
			p.Committed++
		} else {
			p.Declined++
		}
	}
	p.Latency = latency(took)
	r.Availability = append(r.Availability, p)
}

// measureRates looks for the first whole second after the healing that has the wanted rate.
func (r *Result) measureRates(ops []history.Op, injected, healed int64) {
	first, last := injected, int64(0)
	for _, op := range ops {
		first, last = min(first, op.Start), max(last, op.End)
	}
	r.Rate = history.Rate(ops, first, injected)
	for from := healed; r.Rate > 0 && r.Back == 0 && from <= last-1e9; from += 1e9 {
		if r.RateAfter = max(r.RateAfter, history.Rate(ops, from, from+1e9)); r.RateAfter >= r.rateWanted() {
			r.Back = float64(from+1e9-healed) / 1e9
		}
	}
}
