package sim

import (
	"maps"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/region/survival"
)

// loseSurvivors puts the last region out by a link fault. The others serve without it, and then lose their disks.
func (d *deployment) loseSurvivors() (left *site) {
	left = d.sites[len(d.sites)-1]
	for at := range left.at {
		d.inject(Fault{Kind: link, Region: left.at, To: at, For: 2 * minute})
	}
	d.play(nil, minute)
	for _, s := range d.sites[:left.at] {
		d.inject(Fault{Kind: kill, Region: s.at, For: 2 * minute})
		s.loseDisks()
	}
	return left
}

func TestSurvivalPromotesACoveredRegion(t *testing.T) {
	for seed := range uint64(8) {
		d := newDeployment(seed, 2+int(seed%2))
		d.budget = largeBudget
		left := d.loseSurvivors()
		commits := d.commits[0]
		d.require(t, d.isCovered(left) && left.journal[0] < commits && left.defined.Cmp(&d.acknowledged) != 0, "%s is not covered, or lacks nothing", left.name)
		d.await(t, "service", 20*second, func() bool { return d.inService() && left.journal[0] > commits })
		d.awaitRestored(t)
	}
}

func TestSurvivalOfALossDuringAPromotion(t *testing.T) {
	d := newDeployment(1, 2)
	d.budget = largeBudget
	d.play(Script{{Kind: link, Region: 1, For: minute}, {Kind: kill, At: 50 * second, For: 20 * second}}, 50*second)
	d.await(t, "roster without a current region", 15*second, func() bool { return !d.isCurrent(d.sites[0]) && !d.isCurrent(d.sites[1]) })
	d.inject(Fault{Kind: kill, Region: 1, For: 2 * minute})
	d.await(t, "service in east", 30*second, func() bool { return d.isCurrent(d.sites[0]) && d.inService() })
	d.awaitRestored(t)
}

func TestSurvivalKeepsTheCoverThroughARestartUntilItExpires(t *testing.T) {
	d := newDeployment(1, 2)
	d.budget = largeBudget
	d.play(Script{{Kind: kill, Region: 1, For: 2 * keepFor}, {Kind: restart, Node: 1, At: 30 * second, For: 5 * second}}, minute)
	d.require(t, d.isCovered(d.sites[1]), "a restart in east has ended the cover of west")
	d.play(nil, keepFor)
	d.require(t, !d.isCovered(d.sites[1]) && d.lacksTrimmed(d.sites[1]), "the arbiter still keeps decisions for west")
}

// promoteTrimmed is a mutant of Decide that takes its own trimmed region for a covered one.
func promoteTrimmed(v survival.View) survival.Action {
	if v.Roster.Regions[v.Self].Trimmed {
		v.Roster.Regions = maps.Clone(v.Roster.Regions)
		v.Roster.Regions[v.Self] = survival.Member{Covered: true}
	}
	return survival.Decide(v)
}

func TestSurvivalTrimMarksStopAWrongPromotion(t *testing.T) {
	d := newDeployment(1, 2)
	d.decide = promoteTrimmed
	left := d.loseSurvivors()
	d.play(nil, minute)
	d.require(t, !d.isCurrent(left), "%s was promoted", left.name)
}

func TestSurvivalChecksCatchABrokenCover(t *testing.T) {
	for name, c := range map[string]struct {
		decide func(survival.View) survival.Action
		broken brokenRules
		budget int
		want   string
	}{
		"a trimmed region is promoted":    {promoteTrimmed, brokenRules{ignoresTrimMarks: true}, smallBudget, "lacks commits"},
		"trimming skips a covered region": {survival.Decide, brokenRules{trimsPastCovered: true}, largeBudget, "lacks commits"},
		"definitions are not kept":        {survival.Decide, brokenRules{keepsNoDefinitions: true}, largeBudget, "lacks acknowledged definitions"},
	} {
		d := newDeployment(1, 2)
		d.decide, d.broken, d.budget = c.decide, c.broken, c.budget
		d.loseSurvivors()
		if d.play(nil, minute); d.w.err == nil || !strings.Contains(d.w.err.Error(), c.want) {
			t.Errorf("%s: got %v, want %q", name, d.w.err, c.want)
		}
	}
}
