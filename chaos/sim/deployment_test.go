package sim

import (
	"crypto/sha256"
	"fmt"
	"math/big"
	"math/rand/v2"
	"slices"

	"github.com/lockstep-tx/lockstep/region/failover"
	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/survival"
)

// This file models a deployment under --survive region. It uses World's clock and trace, but a slot's history is only a count of commits.

// The faults, besides Crash and Cut.
const (
	kill        Kind = "kill"
	freeze      Kind = "freeze"
	wipe        Kind = "wipe"    // A kill that also blanks the disks.
	restart     Kind = "restart" // An orderly stop of one coordinator.
	pause       Kind = "pause"   // One coordinator keeps its action, and resumes it later.
	link        Kind = "link"    // Region cannot call To.
	storeDown   Kind = "store"
	serviceDown Kind = "service"
	noArbiter   Kind = "no-arbiter" // Region still reaches its peers.
	noMajority  Kind = "no-majority"
	arbiterFull Kind = "arbiter-full" // The arbiter answers only reads.
	flagOff     Kind = "flag-off"

	// These harm Percent of the calls. No probe fails.
	slow       Kind = "slow"        // The participant's database.
	slowWrites Kind = "slow-writes" // The same, but its probes are timely.
	lossy      Kind = "lossy"       // All links of a region, also that to the arbiter.
	// intermittent is serviceDown for Percent of each cycle.
	intermittent Kind = "intermittent"
	rolledBack   Kind = "rolled-back" // The participant's database is refused.
	unusedDown   Kind = "unused"      // A participant that no request uses.
	overload     Kind = "overload"    // The region gets ten times its usual calls, and answers most of them late.

	// An operator's commands. The second and the later ones are undone after For.
	failoverCommand Kind = "failover"
	drainCommand    Kind = "drain"
	keepOutCommand  Kind = "keep-out"
	automationOff   Kind = "automation-off"
	drainingStop    Kind = "drain-on-stop"
)

const (
	second = 1000
	minute = 60 * second
	// Slot n has the owner of slot n % groups.
	groups = 6
	// The arbiter is over its budget with more decisions of one slot. A slot makes two a second.
	smallBudget = 20
	largeBudget = 2000
	reportLease = 10 * second
	cycle       = 27 * second
)

type site struct {
	at      int
	name    string
	refused bool
	journal [groups]int
	// defined has a bit for each account definition.
	defined big.Int
	// isAside is about the database of its unused participant.
	isAside bool
}

func (s *site) loseDisks() { *s = site{at: s.at, name: s.name, refused: true, isAside: s.isAside} }

// brokenRules are the mutants of the modelled work.
type brokenRules struct {
	ignoresTrimMarks, trimsPastCovered, keepsNoDefinitions bool
	commandBlocks, wakesNoCalls, uncoversAtOnce            bool
}

type deployment struct {
	w        *World
	sites    []*site
	watchers []*watcher
	faults   []Fault
	decide   func(survival.View) survival.Action
	broken   brokenRules
	budget   int
	// clients is nil in a run without the oracle.
	clients *clients

	roster     survival.Roster
	intentions survival.Intentions
	revision   int
	owners     slot.Map
	run        *failover.Run
	// The arbiter has a slot's decisions above trimmed, up to commits.
	commits, trimmed [groups]int
	// The arbiter has the definitions in kept.
	acknowledged, kept big.Int
	// homes are the regions that last adopted each slot's accounts.
	homes [groups]*site
	// isBlocked means that a lossy failover's policy refuses payments.
	isBlocked bool

	done                             map[survival.Kind]int
	deposed, failovers, wiped, plans int
	lastServed, longestOutage        int64
}

// newDeployment returns a deployment that has had time to enter the mode.
func newDeployment(seed uint64, regions int) *deployment {
	w := &World{rng: rand.New(rand.NewPCG(seed, 7)), now: epochStart, trace: sha256.New(), opt: Options{Keep: true}}
	d := &deployment{w: w, decide: survival.Decide, budget: smallBudget, done: map[survival.Kind]int{}, lastServed: w.now}
	for at, name := range regionNames[:regions] {
		s := &site{at: at, name: name}
		d.sites = append(d.sites, s)
		for n := range 2 {
			c := &watcher{d: d, site: s, node: n, name: fmt.Sprint(name, n), pulses: map[string]survival.Pulse{}}
			d.watchers = append(d.watchers, c)
			w.after(w.rng.Int64N(second), func() { w.every(second, c.observe); w.every(second/4, c.work); w.every(second/4, c.ping) })
		}
	}
	for g := range groups {
		d.homes[g] = d.sites[g%regions]
		d.setOwner(g, slot.Owner{Region: d.homes[g].name, Epoch: slot.Initial(g%regions + 1), Status: slot.Active})
	}
	w.every(second/2, d.tick)
	d.play(nil, 15*second)
	return d
}

// play runs a script, whose times start now, for a while.
func (d *deployment) play(script Script, millis int64) {
	for _, f := range script {
		d.w.after(f.At, func() {
			if d.clients != nil {
				d.clients.note(f)
			}
			d.inject(f)
		})
	}
	end := d.w.now + millis
	d.w.step(func() bool { return d.w.now >= end })
}

func (d *deployment) inject(f Fault) {
	d.w.say("fault %s: region %d, node %d, to %d, for %d ms", f.Kind, f.Region, f.Node, f.To, f.For)
	s := d.sites[f.Region]
	if f.Kind == intermittent {
		for at := int64(0); at < min(f.For, 60*minute); at += cycle {
			down := Fault{Kind: serviceDown, Region: f.Region, At: d.w.now + at, For: min(cycle*int64(f.Percent)/100, f.For-at)}
			d.w.after(at, func() { d.inject(down) })
		}
	}
	d.command(f)
	if f.Kind == wipe {
		f.Kind = kill
		// Losing the only current disks needs an operator.
		if slices.ContainsFunc(d.sites, func(o *site) bool { return o != s && d.isCurrent(o) && !o.refused }) {
			s.loseDisks()
			d.wiped++
		}
	}
	for _, c := range d.watchers {
		if c.site == s && (f.Kind == kill || c.node == f.Node && (f.Kind == Crash || f.Kind == restart)) {
			c.stop(f.Kind == restart)
		}
	}
	d.faults = append(d.faults, f)
	d.w.after(f.For, func() { d.faults = slices.DeleteFunc(d.faults, func(o Fault) bool { return o == f }) })
}

// suffers reports whether a region, or any region if s is nil, has one of some faults.
func (d *deployment) suffers(s *site, kinds ...Kind) bool {
	return slices.ContainsFunc(d.faults, func(f Fault) bool { return (s == nil || f.Region == s.at) && slices.Contains(kinds, f.Kind) })
}

func (d *deployment) runs(s *site) bool {
	return slices.ContainsFunc(d.watchers, func(c *watcher) bool { return c.site == s && c.runs() })
}

func (d *deployment) reads(s *site) bool {
	return d.runs(s) && !d.suffers(s, Cut, noArbiter) && !d.suffers(nil, noMajority)
}

func (d *deployment) writes(s *site) bool { return d.reads(s) && !d.suffers(nil, arbiterFull) }

func (d *deployment) works(s *site) bool {
	return d.writes(s) && !s.refused && !d.suffers(s, storeDown, serviceDown, rolledBack)
}

func (d *deployment) calls(from, to *site) bool {
	isDown := slices.ContainsFunc(d.faults, func(f Fault) bool { return f.Kind == link && f.Region == from.at && f.To == to.at })
	return from == to || !isDown && d.runs(from) && d.runs(to) && !d.suffers(from, Cut) && !d.suffers(to, Cut)
}

// latePercent returns how many of the calls from one region to a participant in another, or in the same, are late.
func (d *deployment) latePercent(from, to *site) (percent int) {
	for _, f := range d.faults {
		switch {
		case (f.Kind == slow || f.Kind == slowWrites) && f.Region == to.at, f.Kind == lossy && from != to && (f.Region == from.at || f.Region == to.at):
			percent = max(percent, f.Percent)
		case f.Kind == overload && f.Region == to.at:
			percent = max(percent, 80)
		}
	}
	return percent
}

func (d *deployment) isCurrent(s *site) bool {
	return d.roster.Regions[s.name].State == survival.Current
}

func (d *deployment) isCovered(s *site) bool { return d.roster.Regions[s.name].Covered }

func (d *deployment) isOverBudget() bool {
	for g := range groups {
		if d.commits[g]-d.trimmed[g] > d.budget {
			return true
		}
	}
	return false
}

func (d *deployment) lacksTrimmed(s *site) bool {
	for g := range groups {
		if s.journal[g] < d.trimmed[g] {
			return true
		}
	}
	return false
}

func (d *deployment) named(name string) *site { return d.sites[slices.Index(regionNames[:], name)] }

func (d *deployment) ownerOf(g int) *site { return d.named(d.owners[g].Region) }

func (d *deployment) setOwner(g int, o slot.Owner) {
	for n := g; n < slot.Count; n += groups {
		d.owners[n] = o
	}
}

func (d *deployment) change(g int, transition func(slot.Owner) (slot.Owner, error)) {
	o, err := transition(d.owners[g])
	d.w.check("change of owner", err)
	d.setOwner(g, o)
}

func (d *deployment) serves(g int) bool {
	isRefused := d.isBlocked && d.owners[g].Lost != 0
	return d.owners[g].Status == slot.Active && d.homes[g] == d.ownerOf(g) && d.works(d.homes[g]) && !isRefused
}

// inService reports whether a payment between any two accounts would succeed.
func (d *deployment) inService() bool {
	for g := range groups {
		if !d.serves(g) || slices.ContainsFunc(d.homes[:], func(s *site) bool { return !d.calls(d.homes[g], s) }) {
			return false
		}
	}
	return true
}

func (d *deployment) tick() {
	for g := range groups {
		if d.works(d.ownerOf(g)) {
			d.tend(g)
		}
		for _, s := range d.sites {
			d.replicate(g, s)
		}
	}
	for _, s := range d.sites {
		d.define(s)
		d.checkStores(s)
	}
	if d.roster.Phase == survival.On && !slices.ContainsFunc(d.sites, d.isCurrent) && !d.roster.AnyCovered() {
		d.w.fail("no region is current or covered")
	}
	if d.inService() {
		d.lastServed = d.w.now
	}
	d.longestOutage = max(d.longestOutage, d.w.now-d.lastServed)
}

func (d *deployment) checkStores(s *site) {
	switch {
	case s.refused:
	case (d.isCurrent(s) || d.isCovered(s)) && d.lacksTrimmed(s):
		d.w.fail("%s is current or covered, but lacks commits that the arbiter has dropped", s.name)
	case d.isCurrent(s) && s.defined.Cmp(&d.acknowledged) != 0:
		d.w.fail("%s is current, but lacks acknowledged definitions", s.name)
	}
}

// receivers returns the regions that must store a new definition.
func (d *deployment) receivers() []*site {
	return slices.DeleteFunc(slices.Clone(d.sites), func(s *site) bool { return d.roster.IsOut(s.name) })
}

// define acknowledges a new definition at a current region, if every region that is not out can store it.
func (d *deployment) define(at *site) {
	receivers := d.receivers()
	if !d.isCurrent(at) || slices.ContainsFunc(receivers, func(s *site) bool { return !d.works(s) || !d.calls(at, s) }) {
		return
	}
	n := d.acknowledged.BitLen()
	d.acknowledged.SetBit(&d.acknowledged, n, 1)
	for _, s := range receivers {
		s.defined.SetBit(&s.defined, n, 1)
	}
	if d.roster.AnyCovered() && !d.broken.keepsNoDefinitions {
		d.kept.SetBit(&d.kept, n, 1)
	} else {
		d.kept.SetInt64(0)
	}
}

func (d *deployment) replicate(g int, to *site) {
	for _, from := range d.sites {
		if from.journal[g] > to.journal[g] && !to.refused && d.calls(to, from) && !d.suffers(to, storeDown) && !d.suffers(from, storeDown) {
			to.journal[g] = min(from.journal[g], to.journal[g]+d.w.rng.IntN(20))
		}
	}
}

// tend does the work of a slot's owner.
func (d *deployment) tend(g int) {
	o, s := d.owners[g], d.ownerOf(g)
	switch {
	case o.Status == slot.Taken:
	case o.Status != slot.Active && d.w.now > o.DeadlineMillis:
		d.change(g, slot.Owner.Undo)
	case o.Status == slot.Draining && d.homes[g] == s:
		d.change(g, func(o slot.Owner) (slot.Owner, error) {
			return o.Close(slot.SealOf(o.Epoch, uint64(s.journal[g]), nil))
		})
	case o.Status != slot.Active:
	case d.homes[g] == s:
		d.commit(g, s)
	case o.Forced():
		if !slices.ContainsFunc(d.owners[:groups], func(o slot.Owner) bool { return d.roster.IsOut(o.Region) || o.Status == slot.Taken }) {
			d.homes[g] = s
		}
	case d.calls(s, d.homes[g]) && d.works(d.homes[g]):
		d.homes[g] = s
	}
}

func (d *deployment) commit(g int, s *site) {
	if s.journal[g] < d.trimmed[g] {
		d.w.fail("%s serves slot %d, but lacks commits", s.name, g)
	}
	d.commits[g]++
	s.journal[g] = d.commits[g]
	upTo := d.commits[g]
	for _, peer := range d.sites {
		switch {
		case !d.owners[g].Strict: // A regional commit is never in the arbiter.
		case d.roster.Regions[peer.name].Trimmed, d.broken.trimsPastCovered && d.isCovered(peer):
		default:
			upTo = min(upTo, peer.journal[g])
		}
	}
	d.trimmed[g] = max(d.trimmed[g], upTo)
}

// isRestored reports whether every region is current, and serves its original slots.
func (d *deployment) isRestored() bool {
	for g := range groups {
		if s := d.sites[g%len(d.sites)]; d.ownerOf(g) != s || !d.isCurrent(s) || d.owners[g].Lost != 0 || !d.owners[g].Strict {
			return false
		}
	}
	return d.run == nil && d.inService()
}
