package survival

import (
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/region/slot"
)

var names = []string{"east", "west", "north"}

// healthyView is east's view of three current regions. West owns slot 1, north slot 2, and east the rest.
func healthyView() *View {
	v := &View{Self: "east", Member: "east", Roster: Roster{Phase: On, Regions: map[string]Member{}}, Owners: &slot.Map{}, FailbackAfter: time.Minute}
	for n := range v.Owners {
		v.Owners[n] = slot.Owner{Region: "east", Status: slot.Active, Strict: true}
	}
	for i, name := range names {
		v.Owners[i].Region, v.Roster.Regions[name] = name, Member{State: Current}
		v.Regions = append(v.Regions, Health{Name: name, Healthy: 2 * time.Minute, CutOff: map[string]time.Duration{}, Reports: []Report{{Member: name, Wants: true}}})
	}
	return v
}

func TestDecide(t *testing.T) {
	type changes []func(*View)
	is := func(region string, m Member) func(*View) { return func(v *View) { v.Roster.Regions[region] = m } }
	westOut, northOut := is("west", Member{}), is("north", Member{})
	silent := func(v *View) { v.Regions[1] = Health{Name: "west", Silent: SilentFor} }
	worse := func(by time.Duration) func(*View) {
		return func(v *View) {
			v.Regions[1].Healthy, v.Regions[1].Worse = 0, map[string]time.Duration{"east": by}
		}
	}
	failing := func(v *View) { worse(MoveCost)(v); v.Regions[1].Failing = time.Second }
	cutOff := func(v *View) {
		v.Regions[1].CutOff["east"] = time.Second
		for i, other := range []string{"west", "east"} {
			v.Regions[i].Healthy, v.Regions[i].LinkLoss = 0, map[string]time.Duration{other: MoveCost}
		}
	}
	drained := func(d Drained) func(*View) {
		return func(v *View) { v.Intentions.Drains = map[string]Drained{"west": d} }
	}
	manual := func(v *View) { v.Intentions.AutomationOff = true }
	cutOffNorth := func(v *View) { v.Regions[1].CutOff["north"] = time.Second }
	stalled := func(v *View) { v.Regions[0].Reports[0].Stalled = []string{"west"} }
	overBudget := func(v *View) { v.OverBudget = true }
	taken := func(v *View) { v.Owners[1].Region = "east" }
	abandoned := func(v *View) { v.MoveIdle = abandonedAfter }
	moving := func(to string) func(*View) { return func(v *View) { v.Moving = []string{"west", to} } }
	off := func(v *View) { v.Roster = Roster{} }
	noFlag := func(v *View) {
		for _, h := range v.Regions {
			h.Reports[0].Wants = false
		}
	}
	west := func(kind Kind, m Member) Action {
		return Action{Kind: kind, Region: "west", Then: healthyView().Roster.with("west", m)}
	}
	depose, takeWest := west(Record, Member{Displaced: true, Failovers: 1, Covered: true}), Action{Kind: TakeOver, Region: "west"}
	deposeRunning := west(Record, Member{Displaced: true, Failovers: 1, Relapses: 1, Covered: true})
	for _, c := range []struct {
		name    string
		changes changes
		want    Action
	}{
		{"healthy", nil, Action{}},
		{"silent", changes{silent}, depose},
		{"restarting", changes{silent, func(v *View) { v.Regions[1].Restarting = true }}, Action{}},
		{"another coordinator watches", changes{silent, func(v *View) { v.Member = "other" }}, Action{}},
		{"the watcher is joining", changes{silent, is("east", Member{State: Joining})}, Action{}},
		{"failing", changes{failing}, deposeRunning},
		{"failing briefly", changes{failing, worse(MoveCost - 1)}, Action{}},
		{"it has failed, and works now", changes{failing, func(v *View) { v.Regions[1].Healthy = time.Second }}, Action{}},
		{"slow, with passing probes", changes{worse(MoveCost)}, west(Record, Member{Displaced: true, Failovers: 1, Relapses: 1, PassedProbes: true, Covered: true})},
		{"it waits after a relapse", changes{is("west", Member{Covered: true, Relapses: 3}), taken}, Action{}},
		{"it is recovered near the end of its wait", changes{is("west", Member{Relapses: 1}), taken, func(v *View) { v.Regions[1].Healthy = 5 * time.Second }},
			Action{Kind: Recover, Region: "west"}},
		{"but only once", changes{is("west", Member{Relapses: 1}), taken, func(v *View) { v.Regions[1].Healthy, v.Recovered = 5*time.Second, "west" }}, Action{}},
		{"it then only joins", changes{westOut, taken, func(v *View) { v.Recovered = "west" }}, west(Record, Member{State: Joining})},
		{"no region gives itself slots", changes{is("east", Member{State: Current, Displaced: true})}, Action{}},
		{"it waits less without a cover", changes{is("west", Member{Relapses: 3}), taken}, west(Recover, Member{State: Joining, Relapses: 3})},
		{"the automation is off", changes{silent, manual}, Action{}},
		{"openings wait for no dead region even then", changes{silent, manual, taken}, west(Record, Member{Covered: true})},
		{"an operator's failover continues even then", changes{westOut, manual}, takeWest},
		{"it prefers another heir", changes{westOut, func(v *View) { v.Intentions.Heirs = map[string]string{"west": "north"} }}, Action{}},
		{"drained", changes{drained(Drained{})}, Action{Kind: Drain, Region: "west"}},
		{"drained and empty", changes{drained(Drained{}), taken, is("west", Member{State: Current, Displaced: true})}, Action{}},
		{"kept out while it joins", changes{drained(Drained{KeepOut: true}), taken, is("west", Member{State: Joining})}, west(Record, Member{})},
		{"stopping while it joins", changes{func(v *View) { v.Regions[1].Leaving = true }, taken, is("west", Member{State: Joining})}, west(Record, Member{})},
		{"returned during its drain", changes{moving("east"), func(v *View) { v.Intentions.NoteHome(1, "west") }}, Action{}},
		{"a failback forgets that the fault passed the probes", changes{is("west", Member{State: Current, Displaced: true, PassedProbes: true})},
			west(FailBack, Member{State: Current})},
		{"nobody drives that move", changes{moving("east"), abandoned}, Action{Kind: CompleteMove, Region: "west"}},
		{"also while a third region awaits its recovery", changes{moving("east"), abandoned, is("north", Member{Displaced: true, Covered: true}), func(v *View) {
			for n := range v.Owners {
				if v.Owners[n].Region == "north" {
					v.Owners[n].Region, v.Owners[n].Lost = "east", 103
				}
			}
		}}, Action{Kind: CompleteMove, Region: "west"}},
		{"also before the target's failback is due", changes{moving("east"), abandoned, is("east", Member{State: Current, Displaced: true, Failovers: 9})},
			Action{Kind: CompleteMove, Region: "west"}},
		{"only the target completes it", changes{moving("north"), abandoned}, Action{}},
		{"kept out", changes{drained(Drained{KeepOut: true}), taken, westOut}, Action{}},
		{"an aborted failback", changes{is("west", Member{State: Current, Displaced: true}),
			func(v *View) { v.NowMillis, v.Intentions.AbortedMillis = 2000, map[string]int64{"west": 1000} }}, Action{}},
		{"the lower index wins a link fault", changes{cutOff}, deposeRunning},
		{"the higher index waits", changes{cutOff, func(v *View) { v.Self, v.Member = "west", "west" }}, Action{}},
		{"stalled within the budget", changes{stalled}, Action{}},
		{"replicating over the budget", changes{overBudget}, Action{}},
		{"stalled over the budget", changes{stalled, overBudget}, depose},
		{"a port is still blocked", changes{westOut, taken, func(v *View) { v.Regions[1].Healthy, v.Regions[0].CutOff["west"] = 0, time.Second }}, Action{}},
		{"a port is blocked while the region restarts", changes{westOut, taken, func(v *View) { v.Regions[1].Healthy, v.Regions[0].Reports[0].Blocked = 0, []string{"west"} }}, Action{}},
		{"out and draining", changes{westOut, taken, func(v *View) { v.Regions[1].Reports[0].Draining = true }}, Action{}},
		{"out and stopped", changes{westOut, taken, func(v *View) { v.Regions[1] = Health{Name: "west", Restarting: true} }}, Action{}},
		{"out with slots", changes{westOut}, takeWest},
		{"another target finishes its failover", changes{westOut, moving("north")}, Action{}},
		{"a second loss precedes the promotion", changes{westOut, northOut, taken, moving("east")}, Action{Kind: TakeOver, Region: "north"}},
		{"taken slots are served first", changes{westOut, northOut, taken, moving("east"), func(v *View) { v.Owners[1].Status = slot.Taken }}, takeWest},
		{"stranded accounts", changes{westOut, taken, func(v *View) { v.Regions[0].Reports[0].Stranded = []string{"west"} }}, takeWest},
		{"returned", changes{westOut, taken}, west(Recover, Member{State: Joining})},
		{"returned without reports", changes{westOut, taken, silent}, Action{Kind: Recover, Region: "west"}},
		{"cut off from a third region", changes{westOut, taken, cutOffNorth}, Action{}},
		{"a recovery keeps the cover", changes{is("west", Member{Covered: true}), taken}, west(Recover, Member{State: Joining, Covered: true})},
		{"so does a second loss", changes{is("west", Member{State: Joining, Covered: true}), taken, silent}, west(Record, Member{Covered: true})},
		{"a joining region is never trimmed", changes{is("west", Member{State: Joining, Covered: true}), taken, overBudget}, west(Record, Member{State: Joining})},
		{"the cover lasts while a participant is down", changes{is("west", Member{Covered: true}), taken,
			func(v *View) {
				v.Regions[1].Healthy, v.Regions[1].Failing, v.Regions[1].Reports[0].LacksService = 0, 1, true
			}}, Action{}},
		{"the cover lasts while one etcd cluster is down", changes{is("west", Member{Covered: true}), taken, func(v *View) {
			v.Regions[1].Healthy, v.Regions[1].Failing = 0, 1
			v.Regions[1].Reports = []Report{{FailingStore: "etcd cluster 1"}, {FailingStore: "etcd", LacksService: true}}
		}}, Action{}},
		{"over the budget", changes{is("west", Member{Covered: true}), taken, func(v *View) { v.OverBudget = true }}, west(Record, Member{Trimmed: true})},
		{"outcomes would expire", changes{is("west", Member{LeftMillis: 1}), taken, func(v *View) { v.KeepFor, v.NowMillis = time.Second, 2000 }},
			west(Record, Member{Trimmed: true, LeftMillis: 1})},
		{"trimming awaits it again", changes{is("west", Member{Trimmed: true}), taken}, west(Recover, Member{State: Joining})},
		{"a lost cover is not regained", changes{is("west", Member{State: Joining}), taken, silent}, west(Record, Member{})},
		{"joining in vain", changes{is("west", Member{State: Joining}), taken, func(v *View) { v.OverBudget, v.Regions[1].Healthy = true, 2*time.Hour }}, west(Record, Member{})},
		{"joining", changes{is("west", Member{State: Joining})}, west(Admit, Member{State: Current})},
		{"displaced", changes{is("west", Member{State: Current, Displaced: true, Failovers: 1})}, west(FailBack, Member{State: Current, Failovers: 1})},
		{"a failback ends before another region's recovery", changes{is("west", Member{State: Current, Displaced: true}), northOut,
			func(v *View) { v.Owners[2].Region, v.Moving = "east", []string{"east", "west"} }},
			Action{Kind: FailBack, Region: "west", Then: healthyView().Roster.with("north", Member{})}},
		{"a failback ends before another begins", changes{is("east", Member{State: Current, Displaced: true}), is("west", Member{State: Current, Displaced: true}),
			func(v *View) { v.Moving = []string{"north", "west"} }},
			Action{Kind: FailBack, Region: "west", Then: healthyView().Roster.with("east", Member{State: Current, Displaced: true})}},
		{"relapsed", changes{is("west", Member{State: Current, Displaced: true, Failovers: 2})}, Action{}},
		{"one slot is not strict", changes{func(v *View) { v.Owners[9].Strict = false }}, Action{Kind: Record, Then: &Roster{Phase: Entering}}},
		{"leaving", changes{noFlag}, Action{Kind: Record, Then: &Roster{}}},
		{"leaving with an outdated region", changes{noFlag, westOut, taken, cutOffNorth}, Action{}},
		{"only the leader leaves", changes{noFlag, func(v *View) { v.Self, v.Member = "west", "west" }}, Action{}},
		{"left", changes{noFlag, off}, Action{Kind: Relax}},
	} {
		t.Run(c.name, func(t *testing.T) {
			v := healthyView()
			for _, change := range c.changes {
				change(v)
			}
			got := Decide(*v)
			if why, isDeposed := strings.CutPrefix(got.Why, "it is out, because "); isDeposed && c.want.Then != nil {
				m := c.want.Then.Regions[got.Region]
				m.Why = why
				c.want.Then = c.want.Then.with(got.Region, m)
			}
			if got.Why = ""; !reflect.DeepEqual(got, c.want) {
				t.Errorf("got %+v then %v, want %+v then %v", got, got.Then, c.want, c.want.Then)
			}
		})
	}
}

func TestCheckTakeover(t *testing.T) {
	for _, c := range []struct {
		phase           Phase
		from, to        State
		strict, allowed bool
	}{
		{On, Out, Current, true, true},
		{On, Out, Current, false, false},
		{Entering, Out, Current, true, false},
		{On, Joining, Current, true, false},
		{On, Current, Current, true, false},
		{On, Out, Joining, true, false},
		{On, Out, Out, true, false},
	} {
		owners := healthyView().Owners
		owners[9].Strict = c.strict
		roster := Roster{Phase: c.phase, Regions: map[string]Member{"west": {State: c.from}, "east": {State: c.to}}}
		if err := roster.CheckTakeover("west", "east", owners); (err == nil) != c.allowed {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}

func TestFailbackWait(t *testing.T) {
	for failovers, minutes := range map[int]int{1: 1, 2: 10, 3: 20, 4: 40, 5: 60, 100: 60} {
		if got := FailbackWait(Member{Failovers: failovers}, time.Minute); got != time.Duration(minutes)*time.Minute {
			t.Errorf("after %d failovers: %v, want %d minutes", failovers, got, minutes)
		}
	}
}

// West reports once, and that report expires after ten readings.
func TestDetectorFindsSilence(t *testing.T) {
	for _, c := range []struct {
		name                   string
		readings               uint64
		gap                    time.Duration
		stopping, full, silent bool
	}{
		{name: "four seconds", readings: 4},
		{name: "five seconds", readings: 5, silent: true},
		{name: "a restart", readings: 29, stopping: true},
		{name: "a stop", readings: 30, stopping: true, silent: true},
		{name: "the arbiter did not answer", readings: 20, gap: longestGap},
		{name: "the arbiter refuses all reports", readings: 20, full: true},
	} {
		var d Detector
		var west Health
		for n := range c.readings + 1 {
			reports := []Report{{Region: "east", Member: "e", Beat: n}}
			if c.full {
				reports[0].Beat = 0
			}
			if n < 10 {
				reports = append(reports, Report{Region: "west", Member: "w", Stopping: c.stopping})
			}
			west = d.Observe("east", names, reports, time.Second+c.gap)[1]
		}
		if west.isSilent() != c.silent {
			t.Errorf("%s: got %+v, want silent=%v", c.name, west, c.silent)
		}
	}
}

func TestOnlyACoveredRegionFollowsTheLastCurrentOne(t *testing.T) {
	for name, change := range map[string]func(*View){
		"":        func(*View) {},
		"trimmed": func(v *View) { v.Roster.Regions["east"] = Member{Trimmed: true} },
		"north only cut off": func(v *View) {
			v.Regions[2] = Health{Name: "north", CutOff: map[string]time.Duration{"east": time.Hour}}
		},
		"unhealthy":           func(v *View) { v.Regions[0].Healthy = 0 },
		"unfinished failover": func(v *View) { v.Owners[1].Status = slot.Taken },
	} {
		v := healthyView()
		v.Roster.Regions["east"] = Member{Covered: true}
		v.Regions[1], v.Regions[2] = Health{Name: "west", Silent: SilentFor}, Health{Name: "north", Silent: SilentFor}
		change(v)
		var steps, want []string
		for action := Decide(*v); action.Kind == Promote; action = Decide(*v) {
			v.Roster = *action.Then
			steps = append(steps, action.Region+" "+v.Roster.Regions[action.Region].State.String())
		}
		if name == "" {
			want = []string{"north out", "west out", "east current"}
		}
		if !reflect.DeepEqual(steps, want) {
			t.Errorf("%q: got %q, want %q", name, steps, want)
		}
	}
}

func TestARecoveryEndsWhenItsLinkFailsAgain(t *testing.T) {
	for down, ends := range map[time.Duration]bool{time.Second: false, MoveCost: true} {
		v := healthyView()
		v.Roster.Regions["west"], v.Regions[0].CutOff["west"] = Member{}, down
		if got := v.Outdates(Action{Kind: Recover, Region: "west"}); got != ends {
			t.Errorf("after %v, Outdates is %t", down, got)
		}
	}
}

func TestAStandInsRecoveryEndsWhenTheLeaderWorksAgain(t *testing.T) {
	for leadersStore, ends := range map[string]bool{"journal": false, "": true} {
		v := healthyView()
		v.Self, v.Member = names[1], names[1]
		v.Regions[0].Reports[0].FailingStore = leadersStore
		if got := v.Outdates(Action{Kind: Recover, Region: "third"}); got != ends {
			t.Errorf("while %q fails at the leader, Outdates is %t", leadersStore, got)
		}
	}
}

func TestABlockedPortIsALinkFaultOnlyIfItsRegionIsHealthy(t *testing.T) {
	for west, want := range map[*Report]time.Duration{{}: time.Second, {FailingService: "wallet"}: 0, {Blocked: []string{"west"}}: 0, {Draining: true}: 0} {
		west.Region, west.Member = "west", "w"
		reports := []Report{{Region: "east", Member: "e", Blocked: []string{"west"}}, *west}
		if got := new(Detector).Observe("east", names, reports, time.Second)[0].CutOff["west"]; got != want {
			t.Errorf("with %+v, the link is down for %v", *west, got)
		}
	}
}

func TestALinkIsCutOffInEitherDirection(t *testing.T) {
	for unreachable, want := range map[[2]string]bool{{"west", ""}: true, {"", "east"}: true, {"north", "north"}: false} {
		reports := []Report{{Region: "east", Member: "e", Unreachable: unreachable[:1]}, {Region: "west", Member: "w", Unreachable: unreachable[1:]}}
		if got := AreCutOff("east", "west", reports); got != want {
			t.Errorf("%+v: got %t", reports, got)
		}
	}
}

func TestAStalledRegionIsAnObstacle(t *testing.T) {
	v := healthyView()
	v.Regions[0].Reports[0].Stalled = []string{"west"}
	if two, three := Obstacle(v.Roster, v.Owners, v.Regions[:2]), Obstacle(v.Roster, v.Owners, v.Regions); two == "" || three != "" {
		t.Errorf("with two regions: %q; with three: %q", two, three)
	}
}

func TestMayRemove(t *testing.T) {
	current, trimmed := Member{State: Current}, Member{Trimmed: true}
	for members, want := range map[[2]Member]bool{{current, current}: true, {current, trimmed}: true, {current, {Covered: true}}: false, {trimmed, current}: false} {
		if got := (Roster{Phase: On, Regions: map[string]Member{"east": members[0], "west": members[1]}}).MayRemove("east", names[:2]); got != want {
			t.Errorf("%+v: got %v", members, got)
		}
	}
}
