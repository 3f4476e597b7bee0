package sim

import (
	"maps"
	"slices"

	"github.com/lockstep-tx/lockstep/region/failover"
	"github.com/lockstep-tx/lockstep/region/survival"
)

// This file models the operators' commands, and the work of a drain.

const drainLimit = 20 * second

func (d *deployment) command(f Fault) {
	name := regionNames[f.Region]
	order := func(change func(*survival.Intentions)) {
		d.intentions.Drains = maps.Collect(maps.All(d.intentions.Drains))
		change(&d.intentions)
		d.revision++
	}
	switch f.Kind {
	case failoverCommand:
		d.failOver(d.sites[f.Region])
	case drainCommand, keepOutCommand:
		order(func(i *survival.Intentions) { i.Drains[name] = survival.Drained{KeepOut: f.Kind == keepOutCommand} })
		d.w.after(f.For, func() { order(func(i *survival.Intentions) { delete(i.Drains, name) }) })
	case automationOff:
		order(func(i *survival.Intentions) { i.AutomationOff = true })
		d.w.after(f.For, func() { order(func(i *survival.Intentions) { i.AutomationOff = false }) })
	case drainingStop:
		d.stopAfterDrain(f, d.w.now)
	default:
	}
}

// failOver does nothing without an eligible target, because the real command is then lossy.
func (d *deployment) failOver(from *site) {
	isTarget := func(s *site) bool { return s != from && d.works(s) && (d.isCurrent(s) || d.isCovered(s)) }
	if !d.isCurrent(from) || !slices.ContainsFunc(d.sites, isTarget) {
		return
	}
	d.roster = *d.roster.PutOut(from.name, "an operator has failed it over", d.countHomes(from) > 0, d.w.now)
	d.revision++
	d.isBlocked = d.broken.commandBlocks
}

// stopAfterDrain stops a region's coordinators when they may, and restarts them when the fault ends.
func (d *deployment) stopAfterDrain(f Fault, began int64) {
	left := began + f.For - d.w.now
	mustWait := func(c *watcher) bool {
		return c.site.at == f.Region && (c.stopVerdict == survival.AwaitDrain || c.stopVerdict == survival.StopBesidePeer)
	}
	switch {
	case left <= 0:
	case d.w.now == began || d.w.now-began < drainLimit && slices.ContainsFunc(d.watchers, mustWait):
		d.w.after(second, func() { d.stopAfterDrain(f, began) })
	default:
		for node := range 2 {
			d.inject(Fault{Kind: restart, Region: f.Region, Node: node, For: left})
		}
	}
}

// drain hands over one slot at a time.
func (c *watcher) drain(from *site) bool {
	d := c.d
	if c.revision != d.revision {
		return true
	}
	if d.run != nil {
		if d.run.Plan.To == from.name && d.run.Status == failover.Running {
			d.run.Status = failover.Aborting
		}
		d.conduct()
		return false
	}
	for g := range groups {
		if d.ownerOf(g) != from && d.homes[g] != from {
			continue
		}
		d.intentions.NoteHome(g, d.sites[g%len(d.sites)].name)
		if d.ownerOf(g) == from && d.serves(g) && d.works(c.site) && d.calls(c.site, from) {
			d.begin(failover.Plan{Kind: failover.Handover, From: from.name, To: c.site.name, Slots: []int{g}, Batch: 1, DeadlineMillis: 4 * second})
		}
		return false
	}
	return true
}
