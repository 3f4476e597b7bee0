package survival

import (
	"testing"
	"time"
)

func TestWhichDatabasesAreSetAside(t *testing.T) {
	type state struct {
		own, others Cause
		isBusiest   bool
		isCovered   bool
		isWestDead  bool
		lacksData   bool
		lasts       time.Duration
	}
	for name, c := range map[string]struct {
		state
		want string
	}{
		"dead":                             {state{own: Down, lasts: SetAsideAfter}, "bonus"},
		"hung":                             {state{own: TimedOut, lasts: SetAsideAfter}, "bonus"},
		"still starting":                   {state{own: Down, lasts: SetAsideAfter - time.Second}, ""},
		"only outdated":                    {state{own: Outdated, lasts: SetAsideAfter}, ""},
		"the busiest":                      {state{own: Down, isBusiest: true, lasts: SetAsideAfter}, ""},
		"the busiest before west has died": {state{own: Down, isBusiest: true, isWestDead: true, lasts: SetAsideAfter}, ""},
		"its replica is outdated":          {state{own: Down, others: Outdated, lasts: SetAsideAfter}, ""},
		"its source is dead":               {state{others: Down, lasts: SetAsideAfter}, "bonus"},
		"the arbiter stands in for a dead source":       {state{others: Down, isCovered: true, lasts: SetAsideAfter}, ""},
		"it is blank, and its source is dead":           {state{own: Outdated, lacksData: true, others: Down, isCovered: true, lasts: SetAsideAfter}, "bonus"},
		"it has only restarted, and its source is dead": {state{own: Outdated, others: Down, isCovered: true, lasts: SetAsideAfter}, ""},
	} {
		v := healthyView()
		v.Roster.Checkpoints, v.Roster.Regions["east"] = true, Member{Covered: c.isCovered}
		for n := range v.Owners {
			v.Owners[n].Region = "west"
		}
		report := func(region string, bonus Cause) Report {
			return Report{Region: region, Member: region, Parts: []Part{
				{Kind: Participant, Region: region, Name: "bonus", Cause: bonus}, {Kind: Participant, Region: region, Name: "wallets"}}}
		}
		reports := []Report{report("east", c.own), report("west", c.others)}
		reports[0].Parts[0].LacksData = c.lacksData
		reports[1].Usage = map[string]int{"wallets": 10, "bonus": 1}
		if c.isBusiest {
			reports[1].Usage["bonus"] = 11
		}
		var detector Detector
		for range c.lasts / time.Second {
			for i := range reports {
				reports[i].Beat++
			}
			v.Regions = detector.Observe("east", names[:2], reports, time.Second)
			if c.isWestDead {
				reports = reports[:1]
			}
		}
		if got := v.setAside().Databases; got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
		v.Member, v.Regions[0].Reports[0].FailingStore = "east", "its journal is outdated"
		if got := Decide(*v).Databases; got != c.want {
			t.Errorf("%s, with an outdated journal: got %q, want %q", name, got, c.want)
		}
	}
}

func TestADrainedRegionThatServesBetterOutlastsALinkFault(t *testing.T) {
	for _, keepOut := range []bool{false, true} {
		v := healthyView()
		v.Intentions.Drains = map[string]Drained{"west": {KeepOut: keepOut}}
		east, west := &v.Regions[0], &v.Regions[1]
		east.Worse = map[string]time.Duration{"west": clearLead}
		if v.outranks(east, west) != keepOut || v.outranks(west, east) == keepOut {
			t.Errorf("with --keep-out=%v, the wrong region continues", keepOut)
		}
	}
}

func TestAnUnusedParticipantIsNotNamedAsTheCause(t *testing.T) {
	h := Health{Name: "east", Reports: []Report{{Usage: map[string]int{"wallets": 10}, Parts: []Part{
		{Kind: Participant, Region: "east", Name: "bonus", Calls: Calls{Failed: 5}},
		{Kind: Participant, Region: "east", Name: "wallets", Calls: Calls{Timely: 5, Late: 5}},
	}}}}
	if got, want := h.worstPart(), "50% of its calls to participant wallets were late or failed"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
