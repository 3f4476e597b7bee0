package survival

import (
	"testing"
	"time"
)

// Each region gets 100 calls in a window, which is no more than it has served in time. Both are late alike during the first minute.
func TestACongestionDiscountsLatenessUntilTheObserverHasCapacity(t *testing.T) {
	const congestedUntil = 60
	hung := Part{Kind: Participant, Region: "west", Name: "ledger", Calls: Calls{Late: 100, Demand: 100}}
	for name, c := range map[string]struct {
		sharedLate, eastLate int
		west                 Part
		isSaturated          bool
		replacedAfter        int
	}{
		"east is less late":               {sharedLate: 60, eastLate: 20, west: calls("west", "ledger", 10, 90), replacedAfter: 173},
		"east is timely but saturated":    {sharedLate: 60, west: calls("west", "ledger", 0, 100), isSaturated: true, replacedAfter: 122},
		"east is timely":                  {sharedLate: 60, west: calls("west", "ledger", 0, 100), replacedAfter: 16},
		"west completes no call":          {sharedLate: 60, west: hung, isSaturated: true, replacedAfter: 5},
		"east becomes saturated and late": {eastLate: 20, west: calls("west", "ledger", 10, 90), isSaturated: true, replacedAfter: 150},
		"there was no congestion":         {eastLate: 20, west: calls("west", "ledger", 10, 90), replacedAfter: 8},
	} {
		t.Run(name, func(t *testing.T) {
			v := healthyView()
			v.Self = "east"
			var detector Detector
			replacedAfter := 0
			for second := 0; second < 600 && replacedAfter == 0; second++ {
				east, west := calls("east", "ledger", 100-c.eastLate, c.eastLate), c.west
				if second < congestedUntil {
					east, west = calls("east", "ledger", 100-c.sharedLate, c.sharedLate), calls("west", "ledger", 100-c.sharedLate, c.sharedLate)
				}
				reports := []Report{
					{Region: "east", Member: "east", Beat: uint64(second), Peak: 100, Parts: []Part{east}},
					{Region: "west", Member: "west", Beat: uint64(second), Parts: []Part{west}},
				}
				v.Regions = detector.Read(Reading{Self: "east", Regions: names[:2], Reports: reports, Elapsed: time.Second, Roster: v.Roster, IsSaturated: c.isSaturated})
				if len(Choose(*v)) > 0 {
					replacedAfter = second + 1 - congestedUntil
				}
			}
			if replacedAfter != c.replacedAfter {
				t.Errorf("west is replaced after %d s, want %d s", replacedAfter, c.replacedAfter)
			}
		})
	}
}

// Three regions share a fault for a minute. Then west gets one of its own.
func TestASharedFaultDoesNotHideARegionsOwn(t *testing.T) {
	const ownFaultAt = 60
	stock := func(c Calls, cause Cause) func(string) []Part {
		return func(region string) []Part {
			return []Part{calls(region, "ledger", 100, 0), {Kind: Participant, Region: region, Name: "stock", Cause: cause, Calls: c}}
		}
	}
	congested := func(region string) []Part {
		return []Part{calls(region, "ledger", 80, 20), calls(region, "stock", 24, 6)}
	}
	slowLedger := func(parts []Part) []Part { return []Part{calls("west", "ledger", 0, 100), parts[1]} }
	for name, c := range map[string]struct {
		shared func(region string) []Part
		own    func(shared []Part) []Part
	}{
		"a participant is down everywhere":          {stock(Calls{Failed: 30, Demand: 30}, Down), slowLedger},
		"a participant fails most calls everywhere": {stock(Calls{Timely: 1, Late: 2, Failed: 27, Demand: 30, Served: 3}, Works), slowLedger},
		"a participant hangs everywhere":            {stock(Calls{Late: 30, Demand: 30}, TimedOut), slowLedger},
		"a participant hangs in a congestion": {congested, func(parts []Part) []Part {
			return []Part{{Kind: Participant, Region: "west", Name: "ledger", Calls: Calls{Late: 100, Demand: 100}}, parts[1]}
		}},
		"a store hangs in a congestion": {congested, func(parts []Part) []Part {
			return append(parts, Part{Kind: Store, Region: "west", Name: "etcd", Cause: TimedOut, Calls: Calls{Late: 3}})
		}},
	} {
		t.Run(name, func(t *testing.T) {
			v := healthyView()
			v.Self = "east"
			var detector Detector
			for second := range ownFaultAt + 10 {
				var reports []Report
				for _, region := range names {
					parts := c.shared(region)
					if region == "west" && second >= ownFaultAt {
						parts = c.own(parts)
					}
					usage := map[string]int{"ledger": 100, "stock": 30}
					reports = append(reports, Report{Region: region, Member: region, Beat: uint64(second), Peak: 130, Usage: usage, Parts: parts})
				}
				v.Regions = detector.Read(Reading{Self: "east", Regions: names, Reports: reports, Elapsed: time.Second, Roster: v.Roster})
				if choices := Choose(*v); len(choices) > 0 {
					if second < ownFaultAt || len(choices) > 1 || choices[0].Region != "west" {
						t.Errorf("after %d s the choices are %+v", second, choices)
					}
					return
				}
			}
			t.Error("west has kept its slots for 10 s")
		})
	}
}
