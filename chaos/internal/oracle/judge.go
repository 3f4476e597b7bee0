package oracle

import (
	"fmt"
	"maps"
	"slices"
	"time"
)

// Request is a client's request, with all its repeats.
type Request struct {
	Route string
	Sent  time.Duration
	// Answered is the time of its final answer, or Forever.
	Answered time.Duration
}

const (
	// timelyShare of each route's requests must be timely.
	timelyShare = 0.95
	// A route is judged in a period in which it has at least fewestRequests. One late request among fewer would fail it.
	fewestRequests = 20
	// waitingRoute stands for the requests that were sent before a period, and had no answer when it began.
	waitingRoute = "requests that were waiting"
)

// Verdict counts the demanded periods of a run.
type Verdict struct {
	// Judged periods were served, or are in Violations. Inconclusive ones had too few requests.
	Judged, Inconclusive int
	// UnderFault counts the judged periods in which a fault lasted that is not Standing.
	UnderFault int
	// Excepted counts the periods that were not served, and had an exception.
	Excepted   map[Exception]int
	Violations []string
}

// Judge compares the answers before end with the demands. An answer is timely if it takes no longer than limit.
func (s Schedule) Judge(requests []Request, end, limit time.Duration) Verdict {
	verdict := Verdict{Excepted: map[Exception]int{}}
	for _, d := range s.Demands(end) {
		failures, isConclusive := d.judge(requests, limit)
		switch {
		case len(failures) > 0 && d.Exception != "":
			verdict.Excepted[d.Exception]++
		case isConclusive:
			verdict.Judged++
			if slices.ContainsFunc(s.active(d.From), func(f Fault) bool { return f.Kind != Standing }) {
				verdict.UnderFault++
			}
			verdict.Violations = append(verdict.Violations, failures...)
		default:
			verdict.Inconclusive++
		}
	}
	return verdict
}

// judge leaves out the requests whose limit passes after the period, because the next fault may have delayed them.
func (d Demand) judge(requests []Request, limit time.Duration) (failures []string, isConclusive bool) {
	sent, timely := map[string]int{}, map[string]int{}
	for _, r := range requests {
		route, due := r.Route, max(r.Sent, d.From)+limit
		if r.Answered < d.From || due > d.Until {
			continue
		}
		if r.Sent < d.From-limit {
			route = waitingRoute
		}
		sent[route]++
		if r.Answered <= due {
			timely[route]++
		}
	}
	for _, route := range slices.Sorted(maps.Keys(sent)) {
		if sent[route] < fewestRequests && route != waitingRoute {
			continue
		}
		isConclusive = true
		if float64(timely[route]) < timelyShare*float64(sent[route]) {
			failures = append(failures, fmt.Sprintf("%s: %d of %d were answered in time from %v to %v, although a region could serve",
				route, timely[route], sent[route], d.From.Round(time.Second), d.Until.Round(time.Second)))
		}
	}
	return failures, isConclusive
}
