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
}

func (c *watcher) publish() {
	d := c.d
	r := survival.Report{Region: c.site.name, Member: c.name, Beat: c.report.Beat + 1, Peers: 2, Wants: !d.suffers(nil, flagOff)}
	if d.suffers(c.site, storeDown) {
		r.FailingStore = "the journal"
		r.LacksService = true
	}
	if d.suffers(c.site, serviceDown) {
		r.FailingService = "the ledger"
		r.LacksService = true
	}
	for _, s := range d.sites {
		if !d.calls(c.site, s) {
			r.Unreachable = append(r.Unreachable, s.name)
		}
	}
	for g := range groups {
		if from := c.strandedBy(g); from != "" {
			r.Stranded = append(r.Stranded, from)
		}
	}
	if d.roster.Phase == survival.Entering {
		r.EpochSum = survival.EpochSum(&d.owners)
		for n := range slot.Count {
			if d.owners[n].Region == r.Region && d.homes[n%groups] == c.site {
				if r.Adopted = append(r.Adopted, n); d.owners[n].Strict {
					r.Protected = append(r.Protected, n)
				}
			}
		}
	}
	if c.readAt == 0 { // The first report precedes the first probe.
		r = survival.Report{Region: r.Region, Member: r.Member, Beat: r.Beat, Wants: r.Wants, FailingStore: "a coordinator that is starting"}
	}
	c.report, c.reportedAt = r, d.w.now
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
		OverBudget: d.isOverBudget(), KeepFor: keepFor * ms, NowMillis: now}
	v.Regions = c.detector.Observe(v.Self, regionNames[:len(d.sites)], reports, time.Duration(now-c.readAt)*ms)
	c.readAt = now
	if d.run != nil {
		v.Moving = []string{d.run.Plan.From, d.run.Plan.To}
	}
	if next := d.decide(v); c.action.Kind == survival.Wait || next.Interrupts(c.action) || now-c.startedAt > actionDeadline {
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
	if a.Then == nil {
		return
	}
	if a.Region != "" && a.Then.IsOut(a.Region) && !d.roster.IsOut(a.Region) {
		d.deposed++
	}
	d.roster = *a.Then
	d.revision++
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
	if d.isCovered(s) {
		d.w.fail("%s is being recovered while it may be promoted", s.name)
	}
	if !d.calls(c.site, s) || !d.calls(s, c.site) || !d.writes(s) || d.suffers(s, storeDown, serviceDown) {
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
