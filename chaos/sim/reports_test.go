package sim

import (
	"slices"

	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/survival"
)

// This file has what a simulated coordinator observes, and reports to the arbiter.

const windowSeconds = int64(survival.Window / ms / second)

// observation has the calls of one second.
type observation struct {
	at    int64
	parts []survival.Part
}

func (c *watcher) publish() {
	d := c.d
	r := survival.Report{Region: c.site.name, Member: c.name, Beat: c.report.Beat + 1, Peers: 2, Wants: !d.suffers(nil, flagOff),
		FollowsIntentions: true, Peak: c.detector.Peak(), Leaving: d.suffers(c.site, drainingStop)}
	c.addProbes(&r)
	c.addCalls(&r)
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
		r = survival.Report{Region: r.Region, Member: r.Member, Beat: r.Beat, Wants: r.Wants, FollowsIntentions: true, FailingStore: "a coordinator that is starting",
			Parts: []survival.Part{{Kind: survival.Store, Region: r.Region, Cause: survival.Starting}}}
	}
	r.Checkpoints = true
	c.report, c.reportedAt = r, d.w.now
}

func (c *watcher) addProbes(r *survival.Report) {
	d := c.d
	if d.suffers(c.site, storeDown) {
		r.FailingStore = "the journal"
	}
	d.recoverAside(c.site)
	lacksUnused := d.suffers(c.site, unusedDown) && !d.spares(c.site)
	if d.suffers(c.site, serviceDown, rolledBack) || lacksUnused {
		r.FailingService = "a participant"
	}
	r.LacksService = d.suffers(c.site, storeDown, serviceDown) || lacksUnused
	for _, s := range d.sites {
		if !d.calls(c.site, s) {
			r.Unreachable = append(r.Unreachable, s.name)
		}
	}
}

func (c *watcher) addCalls(r *survival.Report) {
	now := c.d.w.now
	c.recent = slices.DeleteFunc(c.recent, func(o observation) bool { return now-o.at >= windowSeconds*second })
	if len(c.recent) == 0 || now-c.recent[len(c.recent)-1].at >= second {
		c.recent = append(c.recent, observation{now, c.callForASecond()})
	}
	r.Parts = slices.Clone(c.recent[len(c.recent)-1].parts)
	for _, o := range c.recent[:len(c.recent)-1] {
		for i := range r.Parts {
			r.Parts[i].Add(o.parts[i].Calls)
		}
	}
	r.Usage = map[string]int{"ledger": 1000}
}

// callForASecond returns the same parts each time. The coordinator's real calls are in proportion to the slots of both ends.
func (c *watcher) callForASecond() []survival.Part {
	d, own := c.d, c.site
	slots := d.countHomes(own)
	journal := survival.Part{Kind: survival.Store, Region: own.name, Name: "journal"}
	if d.suffers(own, storeDown) {
		journal.Cause = survival.Down
		slots = 0
	}
	arbiterLoss := 0
	if i := slices.IndexFunc(d.faults, func(f Fault) bool { return f.Kind == lossy && f.Region == own.at }); i >= 0 {
		arbiterLoss = d.faults[i].Percent
	}
	parts := []survival.Part{
		journal,
		{Kind: survival.Store, Region: own.name, Name: "arbiter", Calls: c.call(2+slots, true, arbiterLoss)},
		c.probeUnused(),
	}
	for _, s := range d.sites {
		calls := slots * d.countHomes(s)
		if d.suffers(s, overload) {
			calls *= 10
		}
		if isReceiver := slots > 0 && !d.roster.IsOut(s.name); isReceiver {
			calls++
		}
		works := !d.suffers(s, serviceDown, rolledBack, kill, freeze) && (d.calls(own, s) || !d.runs(s))
		ledger := survival.Part{Kind: survival.Participant, Region: s.name, Name: "ledger", Calls: c.call(calls, works, d.latePercent(own, s))}
		ledger.Demand, ledger.Served = calls, calls-ledger.Failed
		if s == own {
			if d.suffers(own, serviceDown) {
				ledger.Cause = survival.Down
			}
			ledger.Add(c.call(1, works, d.lateProbePercent(own)))
		}
		parts = append(parts, ledger)
	}
	return parts
}

func (d *deployment) lateProbePercent(s *site) int {
	if d.suffers(s, slowWrites) {
		return 0
	}
	return d.latePercent(s, s)
}

func (c *watcher) call(n int, works bool, latePercent int) (counts survival.Calls) {
	for range n {
		switch {
		case !works:
			counts.Failed++
		case latePercent > 0 && c.d.w.chance(latePercent):
			counts.Late++
		default:
			counts.Timely++
		}
	}
	return counts
}

func (d *deployment) countHomes(s *site) (n int) {
	for _, home := range d.homes {
		if home == s {
			n++
		}
	}
	return n
}

// ping also adds a round while a region is about to vanish, as a real watcher does.
func (c *watcher) ping() {
	if !c.runs() {
		return
	}
	needsRound := false
	for _, s := range c.d.sites {
		if s == c.site {
			continue
		}
		pulse := c.pulses[s.name]
		pulse.Tick(c.d.calls(c.site, s))
		c.pulses[s.name] = pulse
		needsRound = needsRound || pulse.IsStopping() && !c.d.roster.IsOut(s.name)
	}
	if needsRound {
		c.observe()
	}
}
