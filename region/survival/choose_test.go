package survival

import (
	"testing"
	"time"
)

// watch has two regions read their reports once a second. It returns the first region that either should replace, and when.
func watch(seconds int, report func(region string, second int) Report) (Choice, int) {
	var detectors [2]Detector
	for second := range seconds {
		var reports []Report
		for _, name := range names[:2] {
			r := report(name, second)
			r.Region, r.Member, r.Beat = name, name, uint64(second)
			reports = append(reports, r)
		}
		for i, name := range names[:2] {
			v := healthyView()
			v.Self = name
			v.Regions = detectors[i].Read(Reading{Self: name, Regions: names[:2], Reports: reports, Elapsed: time.Second, Roster: v.Roster})
			if choices := Choose(*v); len(choices) > 0 {
				return choices[0], second + 1
			}
		}
	}
	return Choice{}, 0
}

func calls(region, participant string, timely, late int) Part {
	return Part{Kind: Participant, Region: region, Name: participant, Calls: Calls{Timely: timely, Late: late, Demand: timely + late, Served: timely + late}}
}

func TestChoose(t *testing.T) {
	usage := map[string]int{"ledger": 900, "stock": 225}
	inEast := func(parts func(second int) []Part) func(string, int) Report {
		return func(region string, second int) Report {
			if region == "east" && second > 0 {
				return Report{Parts: parts(second), Usage: usage}
			}
			return Report{Parts: []Part{calls(region, "ledger", 100, 0)}, Usage: usage}
		}
	}
	always := func(parts ...Part) func(string, int) Report { return inEast(func(int) []Part { return parts }) }
	cycle := func(down, period int) func(string, int) Report {
		return inEast(func(second int) []Part {
			if second%period < down {
				return []Part{calls("east", "ledger", 0, 100)}
			}
			return []Part{calls("east", "ledger", 100, 0)}
		})
	}
	for name, c := range map[string]struct {
		report func(region string, second int) Report
		region string
		after  int
	}{
		"all calls are late":           {always(calls("east", "ledger", 0, 100)), "east", 6},
		"half of them":                 {always(calls("east", "ledger", 50, 50)), "east", 11},
		"a few":                        {always(calls("east", "ledger", 95, 5)), "", 0},
		"a participant of a quarter":   {always(calls("east", "stock", 0, 100)), "east", 21},
		"an unused participant":        {always(calls("east", "sidecar", 0, 100)), "", 0},
		"an overload":                  {always(calls("east", "ledger", 0, 200)), "", 0},
		"an overload that serves none": {always(Part{Kind: Participant, Region: "east", Name: "ledger", Calls: Calls{Late: 200, Demand: 200}}), "east", 6},
		"a dead store in an overload":  {always(calls("east", "ledger", 0, 200), Part{Kind: Store, Cause: Down}), "east", 6},
		"errors, and a failed probe":   {always(Part{Kind: Participant, Region: "east", Name: "ledger", Cause: Down, Calls: Calls{Timely: 50}}), "east", 6},
		"an outdated database":         {always(Part{Kind: Participant, Region: "east", Name: "ledger", Cause: Outdated, Calls: Calls{Timely: 50}}), "east", 6},
		"a starting coordinator":       {always(Part{Kind: Store, Cause: Starting}), "", 0},
		"a slow link":                  {always(calls("west", "ledger", 0, 40)), "west", 6},
		"a slow link, and the arbiter": {always(calls("west", "ledger", 0, 40), Part{Kind: Store, Calls: Calls{Timely: 7, Late: 3}}), "east", 6},
		"short stalls add up":          {cycle(3, 10), "east", 22},
		"rare stalls are forgotten":    {cycle(3, 60), "", 0},
		"an older release": {func(region string, _ int) Report {
			return Report{FailingService: map[string]string{"west": "ledger"}[region]}
		}, "west", 5},
		"one is dead, and the other slow": {func(region string, _ int) Report {
			counts := map[string]Calls{"east": {Failed: 5}, "west": {Late: 5}}[region]
			return Report{Parts: []Part{{Kind: Participant, Region: region, Name: "ledger", Calls: counts}}}
		}, "east", 5},
		"both are slow": {func(region string, _ int) Report {
			return Report{Parts: []Part{calls(region, "ledger", 10, map[string]int{"east": 9, "west": 4}[region])}}
		}, "", 0},
	} {
		if got, after := watch(600, c.report); got.Region != c.region || after != c.after {
			t.Errorf("%s: got %+v after %d s, want %q after %d s", name, got, after, c.region, c.after)
		}
	}
}

// East was put out although it passed its probes, has rejoined, and is idle. West has all of the traffic.
func TestAFaultThatFollowsTheTrafficIsSharedBeforeTheSurvivorIsReplaced(t *testing.T) {
	for name, c := range map[string]struct {
		passedProbes, hasFirstBatch bool
		lateFrom, replacedAt        int
	}{
		"late since the failover":         {passedProbes: true, replacedAt: 141},
		"late during the failback":        {passedProbes: true, hasFirstBatch: true, replacedAt: 141},
		"late after it had served well":   {passedProbes: true, lateFrom: 30, replacedAt: 35},
		"east's fault had failed a probe": {replacedAt: 21},
	} {
		t.Run(name, func(t *testing.T) {
			v := healthyView()
			v.FailbackAfter = time.Hour
			v.Roster = *v.Roster.with("east", Member{State: Current, Displaced: true, Failovers: 2, Relapses: 1, PassedProbes: c.passedProbes})
			for i := range v.Owners {
				v.Owners[i].Region = "west"
			}
			if c.hasFirstBatch {
				v.Owners[0].Region = "east"
			}
			var detectors [2]Detector
			replacedAt, sharedAt := 0, 0
			for second := 0; second < 600 && replacedAt == 0; second++ {
				served := calls("west", "ledger", 100, 0)
				if second >= c.lateFrom {
					served = calls("west", "ledger", 0, 100)
				}
				reports := []Report{
					{Region: "east", Member: "east", Beat: uint64(second), Peak: 100, Parts: []Part{{Kind: Participant, Region: "east", Name: "ledger", Calls: Calls{Timely: 5}}}},
					{Region: "west", Member: "west", Beat: uint64(second), Parts: []Part{served}},
				}
				for i, name := range names[:2] {
					v.Self = name
					v.Regions = detectors[i].Read(Reading{Self: name, Regions: names[:2], Reports: reports, Elapsed: time.Second, Roster: v.Roster})
					if name == "east" && len(Choose(*v)) > 0 {
						replacedAt = second + 1
					}
					if name == "west" && sharedAt == 0 && v.failBack(v.region("east")).Kind == FailBack {
						sharedAt = second + 1
					}
				}
			}
			if replacedAt != c.replacedAt {
				t.Errorf("west is replaced after %d s, want %d s", replacedAt, c.replacedAt)
			}
			if followsTraffic := c.passedProbes && c.lateFrom == 0; followsTraffic && sharedAt != 21 {
				t.Errorf("the failback begins after %d s, want 21 s", sharedAt)
			}
		})
	}
}

// West's calls go bad after a minute.
func TestLateCallsCountLessOnASaturatedMachineWhileTheRegionsRebalance(t *testing.T) {
	late := calls("west", "ledger", 0, 100)
	failing := Part{Kind: Participant, Region: "west", Name: "ledger", Calls: Calls{Failed: 100, Demand: 100}}
	settled := func(*View) {}
	moving := func(v *View) { v.Moving = []string{"east", "west"} }
	rejoining := func(v *View) { v.Roster = *v.Roster.with("north", Member{State: Joining}) }
	idle := func(v *View) {
		for i := range v.Owners {
			v.Owners[i].Region = "west"
		}
	}
	for name, c := range map[string]struct {
		west                          Part
		arrange                       func(*View)
		saturatedUntil, replacedAfter int
	}{
		"with spare CPU":         {late, moving, 0, 5},
		"while settled":          {late, settled, 600, 5},
		"during a move":          {late, moving, 600, 121},
		"during a rejoin":        {late, rejoining, 600, 121},
		"as an idle region sees": {late, idle, 600, 121},
		"after the saturation":   {late, moving, 80, 29},
		"failed calls":           {failing, moving, 600, 5},
		"a late store":           {Part{Kind: Store, Calls: Calls{Late: 10}}, moving, 600, 5},
	} {
		t.Run(name, func(t *testing.T) {
			const faultAt = 60
			v := healthyView()
			v.Self = "east"
			c.arrange(v)
			var detector Detector
			replacedAfter := 0
			for second := 0; second < 600 && replacedAfter == 0; second++ {
				west := calls("west", "ledger", 100, 0)
				if second >= faultAt {
					west = c.west
				}
				reports := []Report{
					{Region: "east", Member: "east", Beat: uint64(second), Parts: []Part{calls("east", "ledger", 5, 0)}},
					{Region: "west", Member: "west", Beat: uint64(second), Parts: []Part{west}},
				}
				v.Regions = detector.Read(Reading{Self: "east", Regions: names[:2], Reports: reports, Elapsed: time.Second, Roster: v.Roster,
					IsSaturated: second < c.saturatedUntil, IsRebalancing: v.IsRebalancing()})
				if len(Choose(*v)) > 0 {
					replacedAfter = second + 1 - faultAt
				}
			}
			if replacedAfter != c.replacedAfter {
				t.Errorf("west is replaced after %d s, want %d s", replacedAfter, c.replacedAfter)
			}
		})
	}
}

func TestARegionVanishesOnlyIfItsPingsAndReportsStopTogether(t *testing.T) {
	for name, c := range map[string]struct {
		answers func(tick int) bool
		reports func(tick int) bool
		want    time.Duration
	}{
		"both stop":           {func(n int) bool { return n < 100 }, func(n int) bool { return n < 100 }, LeastPatience},
		"only the reports":    {func(int) bool { return true }, func(n int) bool { return n < 100 }, SilentFor},
		"the link was down":   {func(int) bool { return false }, func(n int) bool { return n < 100 }, SilentFor},
		"only the pings":      {func(n int) bool { return n < 100 }, func(int) bool { return true }, 0},
		"a machine that lags": {func(n int) bool { return n < 100 && n%9 == 0 }, func(n int) bool { return n < 100 }, 6 * time.Second},
	} {
		var d Detector
		var pulse Pulse
		var beat uint64
		var got time.Duration
		for n := 0; n < 200 && got == 0; n++ {
			pulse.Tick(c.answers(n))
			if c.reports(n) {
				beat++
			}
			reports := []Report{{Region: "east", Member: "e", Beat: uint64(n)}, {Region: "west", Member: "w", Beat: beat}}
			if d.Read(Reading{Self: "east", Regions: names[:2], Reports: reports, Elapsed: PingEvery, Pulses: map[string]Pulse{"west": pulse}})[1].isSilent() {
				got = time.Duration(n-99) * PingEvery
			}
		}
		if got != c.want {
			t.Errorf("%s: it is silent after %v, want %v", name, got, c.want)
		}
	}
}

func TestARestartIsNoLinkFault(t *testing.T) {
	east := Health{Name: "east", Reports: []Report{{Unreachable: []string{"west"}}}}
	for hasRecentStop, want := range map[bool]float64{false: 1, true: 0} {
		west := Health{Name: "west", Reports: []Report{{}}, hasRecentStop: hasRecentStop}
		if got := measure([]Health{east, west}, 0, false).linkLoss(&east, &west); got != want {
			t.Errorf("with a recent stop %t: got %v, want %v", hasRecentStop, got, want)
		}
	}
}

func TestDecideStop(t *testing.T) {
	for want, change := range map[Stop]func(*View){
		AwaitDrain:            func(*View) {},
		StopBesidePeer:        func(v *View) { v.Regions[0].Leaving = false },
		StopUndrained:         func(v *View) { v.Regions[1].Leaving = true },
		StopUnlessHeirReports: func(v *View) { v.Regions[1] = Health{Name: "west", Restarting: true, Leaving: true} },
		StopDrained: func(v *View) {
			v.Roster.Regions["east"] = Member{Covered: true}
			for n := range v.Owners {
				v.Owners[n].Region = "west"
			}
		},
	} {
		v := healthyView()
		v.Regions[0].Leaving = true
		v.Regions[1].Reports[0].FollowsIntentions = true // North runs an older release.
		change(v)
		if got := DecideStop(*v); got != want {
			t.Errorf("got %d, want %d", got, want)
		}
	}
}
