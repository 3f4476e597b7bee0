package sim

import (
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/internal/oracle"
)

// This file has the clients of a deployment under --survive region, and describes its faults to the oracle.

const (
	// timely is the longest wait that a planned move may cause. A slow part adds lateBy.
	timely = 2 * second
	lateBy = 3 * second
	// A client repeats its request for givesUpAfter.
	givesUpAfter   = 90 * second
	longestBackoff = minute
)

// request needs a slot and two accounts. A credit is a confirm, which the coordinator repeats with a backoff.
type request struct {
	route             string
	slot, payer, paid int
	sent, retryAt     int64
}

type clients struct {
	d        *deployment
	began    int64
	waiting  []request
	answered []oracle.Request
	faults   []oracle.Fault
}

func (d *deployment) startClients() {
	c := &clients{d: d, began: d.w.now}
	d.clients = c
	d.w.every(second/2, c.tick)
}

func (c *clients) since(at int64) time.Duration { return time.Duration(at-c.began) * ms }

func (c *clients) tick() {
	rng, now := c.d.w.rng, c.d.w.now
	for _, route := range []string{"payment", "opening", "credit"} {
		c.waiting = append(c.waiting, request{route: route, slot: rng.IntN(groups), payer: rng.IntN(groups), paid: rng.IntN(groups), sent: now})
	}
	left := c.waiting[:0]
	for _, r := range c.waiting {
		if took, isAnswered := c.attempt(&r); isAnswered || now-r.sent > givesUpAfter {
			c.answered = append(c.answered, oracle.Request{Route: r.route, Sent: c.since(r.sent), Answered: c.since(now + took)})
		} else {
			left = append(left, r)
		}
	}
	c.waiting = left
}

func (c *clients) attempt(r *request) (took int64, isAnswered bool) {
	d := c.d
	caller, callees := d.ownerOf(r.slot), []*site{d.homes[r.payer], d.homes[r.paid]}
	isServed := d.serves(r.slot) && d.serves(r.payer) && d.serves(r.paid)
	switch r.route {
	case "opening":
		caller, callees = d.homes[r.payer], d.receivers()
		isServed = d.serves(r.payer) && d.isCurrent(caller)
	case "credit":
		callees = callees[1:]
		isServed = d.serves(r.slot) && d.serves(r.paid)
		// A real coordinator wakes the call when the account has a new home, and when its home passes a probe again.
		if isWoken := !d.broken.wakesNoCalls; !d.serves(r.slot) || d.w.now < r.retryAt && !isWoken {
			return 0, false
		}
		r.retryAt = d.w.now + min(max(second, d.w.now-r.sent), longestBackoff)
	}
	if !isServed || slices.ContainsFunc(callees, func(s *site) bool { return !d.works(s) || !d.calls(caller, s) }) {
		return 0, false
	}
	if slices.ContainsFunc(callees, func(s *site) bool { return d.w.chance(d.latePercent(caller, s)) }) {
		return lateBy, true
	}
	return 0, true
}

var oracleKinds = map[Kind]oracle.Kind{
	kill: oracle.Down, freeze: oracle.Down, Cut: oracle.Down, noArbiter: oracle.Broken, wipe: oracle.LostDisks,
	storeDown: oracle.Broken, serviceDown: oracle.Broken, rolledBack: oracle.Broken, slow: oracle.Broken, slowWrites: oracle.Broken, lossy: oracle.Broken, intermittent: oracle.Broken,
	link: oracle.Link, noMajority: oracle.NoMajority, arbiterFull: oracle.NoMajority, overload: oracle.Overload, unusedDown: oracle.Harmless,
	failoverCommand: oracle.Moved, drainCommand: oracle.Moved, drainingStop: oracle.Stopped, keepOutCommand: oracle.KeptOut, automationOff: oracle.NoAutomation,
}

// note tells the oracle of a fault that begins now.
func (c *clients) note(f Fault) {
	kind, isKnown := oracleKinds[f.Kind]
	if !isKnown {
		c.d.w.fail("the oracle does not know the fault %s", f.Kind)
	}
	noted := oracle.Fault{Kind: kind, Region: regionNames[f.Region], From: c.since(c.d.w.now), Until: c.since(c.d.w.now + f.For), Share: float64(f.Percent) / 100}
	if f.Kind == link {
		noted.To = regionNames[f.To]
	}
	c.faults = append(c.faults, noted)
	if f.Kind == rolledBack {
		noted.Kind = oracle.LostDisks
		c.faults = append(c.faults, noted)
	}
}

func (c *clients) schedule() oracle.Schedule {
	const commitsPerSecond = 2
	budget := min(int64(c.d.budget/commitsPerSecond)*second, keepFor)
	return oracle.Schedule{Regions: regionNames[:len(c.d.sites)], Faults: c.faults, Budget: time.Duration(budget) * ms, Rejoin: 90 * time.Second}
}

func (c *clients) verdict() oracle.Verdict {
	requests := slices.Clone(c.answered)
	for _, r := range c.waiting {
		requests = append(requests, oracle.Request{Route: r.route, Sent: c.since(r.sent), Answered: oracle.Forever})
	}
	return c.schedule().Judge(requests, c.since(c.d.w.now), timely*ms)
}
