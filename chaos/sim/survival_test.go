package sim

import (
	"flag"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/region/survival"
)

var survivalSeeds = flag.Uint64("survival.seeds", 40, "how many seeds TestSurvivalUnderRandomFaults runs")

func (d *deployment) require(t *testing.T, holds bool, format string, args ...any) {
	t.Helper()
	if !holds {
		d.w.fail(format, args...)
	}
	if lines := d.w.res.Lines; d.w.err != nil {
		t.Fatalf("%v\nroster: %v\nowners: %v\n%s", d.w.err, d.roster, d.owners[:groups], strings.Join(lines[max(0, len(lines)-40):], "\n"))
	}
}

// await runs until a condition holds.
func (d *deployment) await(t *testing.T, what string, millis int64, holds func() bool) {
	t.Helper()
	end := d.w.now + millis
	d.w.step(func() bool { return holds() || d.w.now >= end })
	d.require(t, holds(), "no %s within %d s", what, millis/second)
}

func (d *deployment) awaitRestored(t *testing.T) {
	t.Helper()
	d.await(t, "return to the original placement", 70*minute, func() bool { return len(d.faults) == 0 && d.isRestored() })
}

// inEachRegion runs a test for each region of a deployment of two, and of three.
func inEachRegion(t *testing.T, name string, test func(t *testing.T, d *deployment, at, next int)) {
	t.Helper()
	for regions := 2; regions <= 3; regions++ {
		for at := range regions {
			t.Run(fmt.Sprintf("%s/%s of %d", name, regionNames[at], regions), func(t *testing.T) {
				d := newDeployment(uint64(at), regions)
				d.require(t, d.isRestored(), "the deployment has not entered the mode")
				test(t, d, at, (at+1)%regions)
			})
		}
	}
}

func TestSurvivalOfOneFault(t *testing.T) {
	for kind, limit := range map[Kind]int64{kill: 8, freeze: 8, wipe: 8, Cut: 8, noArbiter: 12, storeDown: 12, serviceDown: 12, link: 12} {
		inEachRegion(t, string(kind), func(t *testing.T, d *deployment, at, next int) {
			d.play(Script{{Kind: kind, Region: at, To: next, For: 90 * second}}, minute)
			d.awaitRestored(t)
			d.require(t, d.deposed == 1 && d.failovers == 1, "%d depositions and %d failovers, want 1 of each", d.deposed, d.failovers)
			d.require(t, d.longestOutage <= limit*second, "an outage of %d ms, want at most %d s", d.longestOutage, limit)
		})
	}
}

func TestSurvivalOfAFlappingLink(t *testing.T) {
	for _, up := range []int64{10 * second, 80 * second} {
		inEachRegion(t, fmt.Sprint(up, " ms up"), func(t *testing.T, d *deployment, at, next int) {
			for range 10 * minute / (20*second + up) {
				d.play(Script{{Kind: link, Region: at, To: next, For: 20 * second}}, 20*second+up)
			}
			d.require(t, d.failovers == 1 || d.failovers == 2, "%d failovers, want 1 or 2", d.failovers)
			d.awaitRestored(t)
		})
	}
}

func TestSurvivalWithoutAFailover(t *testing.T) {
	var rolling, shared Script
	for n := range 6 {
		rolling = append(rolling, Fault{Kind: restart, Region: n / 2, Node: n % 2, At: int64(n) * 21 * second, For: 20 * second})
	}
	for at := range 3 {
		shared = append(shared, Fault{Kind: serviceDown, Region: at, For: minute + int64(at)*2*second})
	}
	for name, script := range map[string]Script{
		"rolling restarts":      rolling,
		"a region restarts":     {{Kind: restart, For: 25 * second}, {Kind: restart, Node: 1, For: 25 * second}},
		"one watcher pauses":    {{Kind: pause, For: minute}},
		"no arbiter majority":   {{Kind: noMajority, For: minute}},
		"a full arbiter":        {{Kind: arbiterFull, For: minute}, {Kind: noArbiter, At: minute, For: 2 * second}},
		"every region is stuck": shared,
	} {
		inEachRegion(t, name, func(t *testing.T, d *deployment, at, _ int) {
			for _, f := range script {
				if f.Region < len(d.sites) {
					f.Region = (f.Region + at) % len(d.sites)
					d.play(Script{f}, 0)
				}
			}
			d.play(nil, 130*second)
			d.require(t, d.deposed == 0 && d.isRestored(), "%d depositions, want full service without any", d.deposed)
		})
	}
}

// outdate has east return after west has trimmed past it and died.
var outdate = Script{{Kind: kill, For: minute}, {Kind: kill, Region: 1, At: 59 * second, For: 5 * minute}}

func TestSurvivalNeverPromotesAnOutdatedRegion(t *testing.T) {
	d := newDeployment(1, 2)
	d.play(outdate, 5*minute)
	d.require(t, d.sites[0].journal[0] < d.trimmed[0], "east is not outdated")
	d.require(t, d.failovers == 1 && !d.inService(), "east was promoted")
	d.awaitRestored(t)
}

func TestSurvivalChecksCatchAWatcherThatIgnoresTheRoster(t *testing.T) {
	d := newDeployment(1, 2)
	d.decide = func(v survival.View) survival.Action {
		v.Roster.Regions = maps.Clone(v.Roster.Regions)
		v.Roster.Regions[v.Self] = survival.Member{State: survival.Current}
		return survival.Decide(v)
	}
	if d.play(outdate, 5*minute); d.w.err == nil || !strings.Contains(d.w.err.Error(), "lacks commits") {
		t.Fatalf("got %v, want a report of missing commits", d.w.err)
	}
}

func TestSurvivalOfALossDuringTheFailback(t *testing.T) {
	for delay := int64(0); delay < 2*second; delay += 400 {
		inEachRegion(t, fmt.Sprint("after ", delay), func(t *testing.T, d *deployment, at, _ int) {
			d.play(Script{{Kind: kill, For: 20 * second}}, 20*second)
			d.await(t, "failback", 2*minute, func() bool { return d.run != nil })
			d.play(Script{{Kind: kill, Region: at, At: delay, For: minute}}, 30*second)
			d.require(t, d.longestOutage <= 15*second, "an outage of %d ms", d.longestOutage)
			d.require(t, d.run == nil, "an operation is still running")
		})
	}
}

func TestSurvivalOfTwoLossesInThreeRegions(t *testing.T) {
	for _, delay := range []int64{0, 1000, 2000, 6000, 6500, 7000, 7500, 8000} {
		for _, pair := range [][2]int{{0, 1}, {2, 0}} {
			d := newDeployment(uint64(delay), 3)
			d.play(Script{{Kind: kill, Region: pair[0], For: minute}, {Kind: kill, Region: pair[1], At: delay, For: minute}}, delay+20*second)
			d.require(t, d.inService(), "no service after losing regions %v, %d ms apart", pair, delay)
			d.awaitRestored(t)
		}
	}
}

func TestSurvivalRejoinsPastARegionThatCannotRecover(t *testing.T) {
	d := newDeployment(1, 3)
	d.play(Script{{Kind: storeDown, For: 10 * minute}, {Kind: kill, Region: 2, At: minute, For: minute}}, 4*minute)
	d.require(t, d.deposed == 2 && d.isCurrent(d.sites[2]), "north has not left and rejoined")
}

func TestSurvivalIsLeftAndEnteredAgain(t *testing.T) {
	d := newDeployment(1, 3)
	d.play(Script{{Kind: flagOff, For: minute}}, 30*second)
	d.require(t, d.roster.Phase == survival.Off && !survival.AnyStrict(&d.owners), "the deployment has not left the mode")
	d.awaitRestored(t)
}

func TestSurvivalUnderRandomFaults(t *testing.T) {
	var failovers, rejoins, wiped, promotions int
	for seed := range *survivalSeeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			d := newDeployment(seed, 2+int(seed%2))
			rng, regions := d.w.rng, len(d.sites)
			d.budget = []int{smallBudget, largeBudget}[seed/4%2]
			// Blank disks outside the mode need an operator, so no run has both.
			kinds := []Kind{kill, freeze, Cut, Crash, restart, pause, link, link, storeDown, serviceDown, noArbiter, noMajority, arbiterFull, []Kind{wipe, flagOff}[seed/2%2]}
			for range 10 {
				f := Fault{Kind: kinds[rng.IntN(len(kinds))], Region: rng.IntN(regions), Node: rng.IntN(2), For: second + rng.Int64N(minute)}
				f.To = (f.Region + 1 + rng.IntN(regions-1)) % regions
				// Half of the faults wait for an operation, where they do the most harm.
				if end := d.w.now + 2*minute; d.w.chance(50) {
					d.w.step(func() bool { return d.run != nil || d.w.now >= end })
				}
				f.At = rng.Int64N(2 * second)
				d.play(Script{f}, f.At+1+rng.Int64N(8*second))
			}
			d.await(t, "end of the faults", 2*minute, func() bool { return len(d.faults) == 0 })
			d.await(t, "service", minute, d.inService)
			d.await(t, "rejoin", 3*minute, func() bool { return !slices.ContainsFunc(d.sites, func(s *site) bool { return !d.isCurrent(s) }) })
			if d.done[survival.Enter] == 1 { // Leaving the mode cancels a pending failback.
				d.awaitRestored(t)
			}
			failovers, rejoins, wiped = failovers+d.failovers, rejoins+d.done[survival.Admit], wiped+d.wiped
			promotions += d.done[survival.Promote]
		})
	}
	t.Logf("%d failovers, %d rejoins, %d blank disks, %d steps of promotions", failovers, rejoins, wiped, promotions)
	if failovers == 0 || rejoins == 0 {
		t.Error("the faults caused no failover, or no rejoin")
	}
}

func TestSurvivalDependsOnlyOnTheSeed(t *testing.T) {
	a, b := newDeployment(5, 3), newDeployment(5, 3)
	a.play(outdate, 2*minute)
	b.play(outdate, 2*minute)
	a.require(t, a.failovers > 0 && slices.Equal(a.w.res.Lines, b.w.res.Lines), "two runs of one seed differ")
}
