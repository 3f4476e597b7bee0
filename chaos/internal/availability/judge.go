package availability

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/check"
	"github.com/lockstep-tx/lockstep/chaos/history"
)

// Reach says which requests a fault may fail. The zero value allows none.
// A request uses the region that it enters, and every region that is a home of one of its accounts during the scenario.
// For takeoverLimit, a repeat also uses each region that may have begun an earlier attempt, because it waits for that work.
type Reach struct {
	// Any allows the requests that use one of these regions.
	Any []string
	// All allows those that use all of these, as for the ends of a link.
	All []string
}

func (r Reach) includes(used []string) bool {
	isUsed := func(region string) bool { return slices.Contains(used, region) }
	isUnused := func(region string) bool { return !isUsed(region) }
	return slices.ContainsFunc(r.Any, isUsed) || len(r.All) > 0 && !slices.ContainsFunc(r.All, isUnused)
}

// Single attempts time out on a busy machine without any fault. A violation is a tenth of a fault's spared attempts, and at least fewestFailures.
const fewestFailures = 5

// takeoverLimit covers the 10 seconds after which a payment service continues a payment that another has begun.
const takeoverLimit = 15 * time.Second

// Judge examines the attempts that overlap a fault and are beyond the reach of every fault so far.
// A healed fault keeps its reach, because its recovery may still run.
func Judge(t Trace, reachOf func(fault string) Reach) check.Result {
	result := check.Result{ID: "spared", Title: "requests that a fault should not affect succeed"}
	spared := t.spared(reachOf)
	for _, w := range t.Windows {
		during := slices.DeleteFunc(slices.Clone(spared), func(op history.Op) bool { return !overlaps(op, w) })
		if failed := unanswered(during); len(failed) >= fewestFailures && len(failed)*10 >= len(during) {
			result.Count++
			result.Violations = append(result.Violations, fmt.Sprintf("%s: %d of %d such attempts failed, such as %s in %s: %s",
				w.Fault, len(failed), len(during), failed[0].Gid, failed[0].Region, failed[0].Error))
		}
	}
	result.Examined = len(spared)
	result.Armed = len(spared) >= fewestFailures
	result.Arming = fmt.Sprintf("%d of %d attempts beyond the faults' reach failed", len(unanswered(spared)), len(spared))
	return result
}

func overlaps(op history.Op, w check.Window) bool {
	return op.End >= w.Injected && (w.Healed == 0 || op.Start <= w.Healed)
}

func unanswered(ops []history.Op) []history.Op {
	return slices.DeleteFunc(slices.Clone(ops), func(op history.Op) bool { return op.Outcome != history.Unknown })
}

func (t Trace) spared(reachOf func(fault string) Reach) (spared []history.Op) {
	homes, unfinished := t.homes(), map[string][]history.Op{}
	for _, op := range t.Ops {
		used := slices.Concat([]string{op.Region}, homes[op.From], homes[op.To])
		for _, earlier := range unfinished[op.Gid] {
			if time.Duration(op.Start-earlier.End) < takeoverLimit {
				used = append(used, earlier.Region)
			}
		}
		if mayHaveArrived := op.Outcome == history.Unknown && !strings.Contains(op.Error, "connection refused"); mayHaveArrived {
			unfinished[op.Gid] = append(unfinished[op.Gid], op)
		}
		isReached := slices.ContainsFunc(t.Windows, func(w check.Window) bool { return w.Injected <= op.End && reachOf(w.Fault).includes(used) })
		if !isReached && slices.ContainsFunc(t.Windows, func(w check.Window) bool { return overlaps(op, w) }) {
			spared = append(spared, op)
		}
	}
	return spared
}

// homes returns all the homes that each account has had.
func (t Trace) homes() map[string][]string {
	homes := map[string][]string{}
	add := func(account, home string) {
		if !slices.Contains(homes[account], home) {
			homes[account] = append(homes[account], home)
		}
	}
	for _, op := range t.Ops {
		add(op.From, op.FromHome)
		add(op.To, op.ToHome)
	}
	return homes
}
