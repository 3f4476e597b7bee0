package sim

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/region/failover"
	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/survival"
)

// This file runs the production Detector, Decide and failover.Next in each simulated coordinator, and models the work of the actions.

const (
	actionDeadline = 30 * second
	keepFor        = 10 * minute
)

type watcher struct {
	d    *deployment
	site *site
	node int
	name string

	report             survival.Report
	reportedAt, readAt int64
	detector           survival.Detector
	recent             []observation
	pulses             map[string]survival.Pulse
	// seenRevision is the roster's at the last reading, and has been since changedAt.
	seenRevision int
	changedAt    int64
	stopVerdict  survival.Stop
	recovered    string

	action      survival.Action
	revision    int
	epochSum    uint64
	startedAt   int64
	heads       *[groups]int
	hasRestored bool
}

func (c *watcher) runs() bool {
	return !slices.ContainsFunc(c.d.faults, func(f Fault) bool {
		return f.Region == c.site.at && (f.Kind == kill || f.Kind == freeze || f.Node == c.node && (f.Kind == Crash || f.Kind == restart || f.Kind == pause))
	})
}

func (c *watcher) stop(isOrderly bool) {
	if isOrderly && c.runs() && !c.site.refused && c.d.writes(c.site) {
		c.publish()
		c.report.Stopping = true
	}
	c.detector, c.action, c.readAt = survival.Detector{}, survival.Action{}, 0
	c.recent, c.pulses = nil, map[string]survival.Pulse{}
}

// strandedBy names the region from which a slot has only partly arrived, or returns "".
func (c *watcher) strandedBy(g int) string {
	switch o := c.d.owners[g]; {
	case o.Region != c.site.name:
	case o.Status == slot.Taken:
		return regionNames[o.Lost.Region()-1]
	case o.Status == slot.Active && !o.Forced() && c.d.homes[g] != c.site:
		return c.d.homes[g].name
	}
	return ""
}

func (c *watcher) observe() {
	d, now := c.d, c.d.w.now
	if !c.runs() || c.site.refused || !d.reads(c.site) {
		return
	}
	if d.writes(c.site) {
		c.publish()
	}
	var reports []survival.Report
	byAge := func(a, b *watcher) int { return cmp.Compare(a.reportedAt, b.reportedAt) }
	for _, o := range slices.SortedStableFunc(slices.Values(d.watchers), byAge) {
		if now-o.reportedAt < reportLease {
			reports = append(reports, o.report)
		}
	}
	v := survival.View{Self: c.site.name, Member: c.name, Roster: d.roster, Owners: &d.owners, FailbackAfter: time.Minute,
		OverBudget: d.isOverBudget(), KeepFor: keepFor * ms, NowMillis: now, Intentions: d.intentions}
	v.Regions = c.detector.Read(survival.Reading{Self: v.Self, Regions: regionNames[:len(d.sites)], Reports: reports,
		Elapsed: time.Duration(now-c.readAt) * ms, Roster: d.roster, Pulses: c.pulses})
	c.readAt = now
	if c.seenRevision != d.revision {
		c.seenRevision, c.changedAt = d.revision, now
	}
	v.JustChanged = time.Duration(now-c.changedAt)*ms < survival.Precedence
	if d.run != nil {
		v.Moving = []string{d.run.Plan.From, d.run.Plan.To}
		if d.run.Plan.Kind != failover.Forced { // It has one batch.
			v.MoveIdle = time.Duration(now-d.run.BegunMillis) * ms
		}
	}
	if !slices.ContainsFunc(v.Regions, func(h survival.Health) bool { return h.Name == c.recovered && h.Healthy > 0 && d.roster.IsOut(h.Name) }) {
		c.recovered = ""
	}
	v.Recovered = c.recovered
	c.stopVerdict = survival.DecideStop(v)
	if next := d.decide(v); c.action.Kind == survival.Wait || next.Interrupts(c.action) || v.Outdates(c.action) || now-c.startedAt > actionDeadline {
		c.action, c.revision, c.startedAt, c.heads = next, d.revision, now, nil
		c.hasRestored = false
		c.epochSum = survival.EpochSum(&d.owners)
	}
}

// work takes one step of the running action, after a random delay.
func (c *watcher) work() {
	d, a := c.d, c.action
	if a.Kind == survival.Wait || !c.runs() || !d.writes(c.site) || d.w.chance(25) || !c.advance() {
		return
	}
	if c.action = (survival.Action{}); c.revision != d.revision || a.Kind == survival.Promote && c.epochSum != survival.EpochSum(&d.owners) {
		return
	}
	d.w.say("%s: %s %s: %s", c.name, a.Kind, a.Region, a.Why)
	d.done[a.Kind]++
	if a.Kind == survival.Recover {
		c.recovered = a.Region
	}
	if a.Then == nil {
		return
	}
	if a.Region != "" && a.Then.IsOut(a.Region) && !d.roster.IsOut(a.Region) {
		d.deposed++
	}
	d.roster = *a.Then
	d.revision++
	c.observe()
}

// advance reports whether the action's work has ended.
func (c *watcher) advance() bool {
	d := c.d
	switch c.action.Kind {
	case survival.Raise, survival.Relax:
		for g, o := range d.owners[:groups] {
			if strict := c.action.Kind == survival.Raise; c.revision == d.revision && o.Strict != strict {
				o.Epoch, o.Strict = o.Epoch.Next(o.Epoch.Region()), strict
				d.setOwner(g, o)
				return false
			}
		}
	case survival.Protect:
		return c.haveReached(d.sites...)
	case survival.Admit:
		return c.admit(d.named(c.action.Region))
	case survival.Promote:
		return c.promote()
	case survival.TakeOver:
		return c.takeOver(c.action.Region)
	case survival.Recover:
		return c.recoverSite(d.named(c.action.Region))
	case survival.FailBack:
		return c.failBack(d.named(c.action.Region))
	case survival.Drain:
		return c.drain(d.named(c.action.Region))
	case survival.CompleteMove:
		if d.run != nil && d.run.Plan.Kind != failover.Forced {
			d.conduct()
			return false
		}
	case survival.SetAside:
		c.setAside()
	case survival.Wait, survival.Record, survival.Enter:
	}
	return true
}

func (c *watcher) admit(s *site) bool {
	if !c.haveReached(s) {
		return false
	}
	s.defined.Or(&s.defined, &c.site.defined)
	return true
}

// promote restores the definitions one step before the roster's write, so that others can be acknowledged in between.
func (c *watcher) promote() bool {
	d, s := c.d, c.site
	if c.hasRestored || c.revision != d.revision {
		return true
	}
	if d.works(s) && (!d.lacksTrimmed(s) || d.broken.ignoresTrimMarks) {
		s.defined.Or(&s.defined, &d.kept)
		c.hasRestored = true
	}
	return false
}

func (c *watcher) haveReached(sites ...*site) bool {
	if c.heads == nil {
		heads := c.d.commits
		c.heads = &heads
	}
	for g, head := range c.heads {
		if slices.ContainsFunc(sites, func(s *site) bool { return !c.d.calls(c.site, s) || s.journal[g] < head }) {
			return false
		}
	}
	return true
}

func (c *watcher) recoverSite(s *site) bool {
	d := c.d
	if c.revision != d.revision {
		return true
	}
	if replacesData := s.refused || d.broken.uncoversAtOnce; replacesData && d.isCovered(s) {
		if d.works(c.site) || d.broken.uncoversAtOnce {
			d.roster = *d.roster.Uncover(s.name)
			d.revision++
		}
		return false
	}
	if !d.calls(c.site, s) || !d.calls(s, c.site) || !d.writes(s) || d.suffers(s, storeDown, serviceDown, rolledBack) || d.suffers(s, unusedDown) && !d.spares(s) {
		return false
	}
	for g, o := range d.owners[:groups] {
		if o.LostBy(s.at+1) == 0 {
			continue
		}
		if !d.serves(g) {
			return false
		}
		d.change(g, func(o slot.Owner) (slot.Owner, error) { return o.Recovered(s.at + 1) })
	}
	s.refused = false
	return true
}

func (c *watcher) takeOver(from string) bool {
	d, to := c.d, c.site.name
	if err := d.roster.CheckTakeover(from, to, &d.owners); err != nil {
		d.w.say("%s: the failover is refused: %v", c.name, err)
		return true
	}
	if d.run == nil || d.run.Plan.Kind != failover.Forced || d.run.Plan.From != from || d.run.Plan.To != to {
		p := failover.Plan{Kind: failover.Forced, From: from, To: to, Loss: &failover.Loss{Risk: slot.Risk{Policy: slot.Allow, Complete: true}}}
		for g, o := range d.owners[:groups] {
			if o.Region == from || c.strandedBy(g) == from || o.Region == to && o.Status == slot.Taken {
				p.Slots, p.Loss.Epochs = append(p.Slots, g), append(p.Loss.Epochs, o.Epoch)
			}
		}
		d.begin(p)
		d.failovers += min(len(p.Slots), 1)
	}
	d.conduct()
	return d.run == nil
}

func (c *watcher) failBack(to *site) bool {
	d := c.d
	if c.revision != d.revision {
		return true
	}
	if d.run != nil {
		if d.run.Plan.Kind != failover.Forced {
			d.conduct()
		}
		return false
	}
	for g := to.at; g < groups; g += len(d.sites) {
		if from := d.ownerOf(g); from != to {
			if d.serves(g) && d.works(to) && d.calls(to, from) {
				d.begin(failover.Plan{Kind: failover.Handover, From: from.name, To: to.name, Slots: []int{g}, Batch: 1, DeadlineMillis: 4 * second})
			}
			return false
		}
	}
	delete(d.intentions.Homes, to.name)
	return true
}

// begin replaces any other operation, and leaves that operation's slots as they are.
func (d *deployment) begin(p failover.Plan) {
	d.plans++
	p.ID = fmt.Sprint("op", d.plans)
	d.run = &failover.Run{Plan: p, Status: failover.Running, BegunMillis: d.w.now}
	d.w.say("%s of slots %v from %s to %s", p.Kind, p.Slots, p.From, p.To)
}

// conduct makes one write of the operation, which changes at most two slots.
func (d *deployment) conduct() {
	to := d.named(d.run.Plan.To)
	step := failover.Next(*d.run, failover.Observed{
		AtMillis: d.w.now, Owners: &d.owners, Serves: d.serves,
		Reached: func(g int) bool { return d.runs(to) && d.owners[g].Seal.Reached(uint64(to.journal[g])) },
	})
	if d.run = &step.Run; step.Run.Status.Ended() {
		d.run = nil
	}
	for _, g := range step.Slots[:min(len(step.Slots), 2)] {
		d.change(g, func(o slot.Owner) (slot.Owner, error) { return d.transition(&step, g, o, to) })
	}
}

func (d *deployment) transition(step *failover.Step, g int, o slot.Owner, to *site) (slot.Owner, error) {
	p, index := &step.Run.Plan, to.at+1
	switch step.Act {
	case failover.Drain:
		return o.Drain(p.To, p.ID, millis(step.DeadlineMillis))
	case failover.Give:
		return o.Give(index)
	case failover.Undo:
		return o.Undo()
	case failover.Take:
		switch {
		case o.Region != p.To:
			return o.TakeAmid(p.To, p.ID, index, p.Loss.Risk, d.owners.Unrecovered())
		case o.Status == slot.Taken:
			return o.Retake(p.ID, index, p.Loss.Risk)
		}
		return o.Readopt(index, p.Loss.Risk)
	case failover.Bind:
		return o.Bound(&slot.Seal{Epoch: o.Lost, Seq: uint64(to.journal[g]), Forced: true})
	case failover.Serve:
		return o.Serve()
	case failover.Wait, failover.Save, failover.Finish:
	}
	return o, nil
}
