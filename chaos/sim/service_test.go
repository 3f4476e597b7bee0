package sim

import (
	"flag"
	"fmt"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/chaos/internal/oracle"
)

// This file demands service while the faults last.

var serviceSeeds = flag.Uint64("service.seeds", 100, "how many seeds TestServiceUnderRandomFaults runs")

const permanent = 24 * 60 * minute

func newDeploymentWithClients(seed uint64, regions int) *deployment {
	d := newDeployment(seed, regions)
	d.budget = largeBudget
	d.startClients()
	return d
}

func (d *deployment) requireService(t *testing.T) oracle.Verdict {
	t.Helper()
	verdict, most := d.clients.verdict(), d.clients.schedule().MostMoves()
	d.require(t, len(verdict.Violations) == 0, "%s\nfaults: %v", strings.Join(verdict.Violations, "\n"), d.clients.faults)
	d.require(t, d.failovers <= most, "%d failovers, want at most %d", d.failovers, most)
	return verdict
}

// in returns the script with its regions counted from one.
func (s Script) in(at, regions int) (moved Script) {
	for _, f := range s {
		f.Region, f.To = (f.Region+at)%regions, (f.To+at)%regions
		moved = append(moved, f)
	}
	return moved
}

var grayFailures = map[string]Script{
	"a slow database":        {{Kind: slow, Percent: 100, For: permanent}},
	"a few slow calls":       {{Kind: slow, Percent: 20, For: permanent}},
	"an intermittent one":    {{Kind: intermittent, Percent: 81, For: permanent}},
	"packet loss":            {{Kind: lossy, Percent: 30, For: permanent}},
	"a dead database":        {{Kind: serviceDown, For: permanent}},
	"a dead store":           {{Kind: storeDown, For: permanent}},
	"a cut link":             {{Kind: link, To: 1, For: permanent}},
	"a dead region":          {{Kind: kill, For: permanent}},
	"an unused participant":  {{Kind: unusedDown, For: permanent}},
	"a rolled-back survivor": {{Kind: kill, For: minute}, {Kind: rolledBack, Region: 1, At: 40 * second, For: permanent}},
	"a slow survivor":        {{Kind: kill, For: minute}, {Kind: slow, Region: 1, Percent: 100, At: 40 * second, For: permanent}},
	"a failover command":     {{Kind: kill, For: permanent}, {Kind: failoverCommand, At: second, For: second}},
}

func TestServiceThroughGrayFailures(t *testing.T) {
	t.Parallel()
	for name, script := range grayFailures {
		for regions := 2; regions <= 3; regions++ {
			for at := range 2 { // The first region wins a tie.
				t.Run(fmt.Sprintf("%s/%s of %d", name, regionNames[at], regions), func(t *testing.T) {
					d := newDeploymentWithClients(uint64(at), regions)
					d.play(script.in(at, regions), 5*minute)
					verdict := d.requireService(t)
					d.require(t, verdict.Judged > 0 && len(verdict.Excepted) == 0, "the oracle has not judged the run: %+v", verdict)
				})
			}
		}
	}
}

// Only a rejoin shows whether such a fault has ended. Each attempt delays the openings for some seconds, so the attempts must become rare.
func TestServiceBesideSlownessThatProbesMiss(t *testing.T) {
	t.Parallel()
	d := newDeploymentWithClients(1, 2)
	d.play(Script{{Kind: slowWrites, Percent: 100, For: permanent}}, 10*minute)
	d.requireService(t)
	d.require(t, d.failovers == 1 && d.deposed == 4, "%d failovers and %d depositions, want one, and three attempts to rejoin", d.failovers, d.deposed)
}

func TestServiceWhenTheSurvivorDiesDuringTheRejoin(t *testing.T) {
	t.Parallel()
	for after := int64(0); after < 12*second; after += second / 2 {
		d := newDeploymentWithClients(uint64(after), 2)
		d.play(Script{{Kind: kill, For: minute}, {Kind: kill, Region: 1, At: minute + after, For: permanent}}, 2*minute)
		verdict := d.requireService(t)
		d.require(t, len(verdict.Excepted) == 0, "no service after a loss %d ms into the rejoin", after)
	}
}

func TestTheOracleCatchesABrokenRule(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		broken brokenRules
		script Script
		want   string
	}{
		"an operator's failover blocks the accounts": {brokenRules{commandBlocks: true}, grayFailures["a failover command"], "payment"},
		"the cover ends at a recovery's first step":  {brokenRules{uncoversAtOnce: true}, grayFailures["a rolled-back survivor"], "payment"},
		"a failover wakes no calls":                  {brokenRules{wakesNoCalls: true}, Script{{Kind: noMajority, For: 40 * second}, {Kind: kill, For: permanent}}, "waiting"},
	} {
		d := newDeploymentWithClients(1, 2)
		d.broken = c.broken
		d.play(c.script, 3*minute)
		if got := strings.Join(d.clients.verdict().Violations, "\n"); !strings.Contains(got, c.want) {
			t.Errorf("%s: got %q, want a violation that names %q", name, got, c.want)
		}
	}
}

func TestServiceNeedsNoMoveUnderOverload(t *testing.T) {
	t.Parallel()
	for _, script := range []Script{{{Kind: overload, At: 10 * second, For: 10 * minute}}, {{Kind: overload, For: 10 * minute}, {Kind: overload, Region: 1, For: 10 * minute}}} {
		d := newDeploymentWithClients(1, 2)
		d.play(script, 11*minute)
		d.requireService(t)
		d.require(t, d.deposed == 0, "a region was put out")
	}
}

// The slowness follows the slots, and is no overload. Each region waits 20, 80 and 320 s after its first three of four moves.
func TestAFaultThatFollowsTheTrafficMovesItEverMoreRarely(t *testing.T) {
	t.Parallel()
	d := newDeploymentWithClients(1, 2)
	for range 20 * minute / second {
		d.inject(Fault{Kind: slowWrites, Region: d.homes[0].at, At: d.w.now, Percent: 100, For: second})
		d.play(nil, second)
	}
	d.require(t, d.failovers >= 2 && d.failovers <= 8, "%d failovers in 20 minutes, want 2 to 8", d.failovers)
}

func TestADrainFailsNoRequest(t *testing.T) {
	t.Parallel()
	for _, kind := range []Kind{drainCommand, keepOutCommand, drainingStop} {
		inEachRegion(t, string(kind), func(t *testing.T, d *deployment, at, _ int) {
			d.budget = largeBudget
			d.play(Script{{Kind: kind, Region: at, For: 3 * minute}}, 3*minute-second)
			d.require(t, d.countHomes(d.sites[at]) == 0, "the region still has slots")
			d.require(t, d.isCurrent(d.sites[at]) == (kind == drainCommand), "the region is %s", d.roster.Regions[regionNames[at]].State)
			d.await(t, "return of the slots", minute, d.isRestored)
			d.require(t, d.failovers == 0, "%d failovers, want only handovers", d.failovers)
		})
	}
}

func TestOnlyARegionThatIsNotKeptOutIsALastResort(t *testing.T) {
	t.Parallel()
	for kind, serves := range map[Kind]bool{drainCommand: true, keepOutCommand: false, automationOff: false} {
		d := newDeploymentWithClients(1, 2)
		d.play(Script{{Kind: kind, For: 2 * minute}, {Kind: kill, Region: 1, At: minute, For: permanent}}, 2*minute-second)
		d.require(t, d.inService() == serves, "after %s, service is %t", kind, d.inService())
		d.await(t, "service once the order has ended", 20*second, d.inService)
	}
}

func TestServiceUnderRandomFaults(t *testing.T) {
	t.Parallel()
	kinds := []Kind{kill, freeze, Cut, noArbiter, link, storeDown, serviceDown, slow, lossy, intermittent, unusedDown, noMajority,
		failoverCommand, drainCommand, keepOutCommand, drainingStop, automationOff}
	var judged, inconclusive int
	excepted := map[oracle.Exception]int{}
	for seed := range *serviceSeeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			d := newDeploymentWithClients(seed, 2+int(seed%2))
			rng, regions := d.w.rng, len(d.sites)
			for _, i := range rng.Perm(len(kinds))[:4] {
				f := Fault{Kind: kinds[i], Region: rng.IntN(regions), For: 5*second + rng.Int64N(3*minute)}
				f.To = (f.Region + 1 + rng.IntN(regions-1)) % regions
				if f.Kind == slow || f.Kind == lossy || f.Kind == intermittent {
					f.Percent = 30 + rng.IntN(55)
				}
				if d.w.chance(20) && f.Kind != noMajority && f.Kind != automationOff {
					f.For = permanent
				}
				d.play(Script{f}, second+rng.Int64N(90*second))
			}
			d.play(nil, 5*minute)
			verdict := d.requireService(t)
			judged += verdict.Judged
			inconclusive += verdict.Inconclusive
			for exception, n := range verdict.Excepted {
				excepted[exception] += n
			}
		})
	}
	t.Logf("%d periods judged, %d inconclusive; excepted: %v", judged, inconclusive, excepted)
	if judged == 0 {
		t.Error("no period was judged")
	}
}
