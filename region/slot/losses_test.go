package slot

import (
	"encoding/json"
	"strings"
	"testing"
)

func TestEachFailedRegionKeepsItsOwnMarker(t *testing.T) {
	const east, west, north = 1, 2, 3
	block, allow, limit := Risk{Policy: Block}, Risk{Policy: Allow}, Risk{Policy: Limit, Cap: 5}
	must := func(o Owner, err error) Owner {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return o
	}
	force := func(o Owner, index int, risk Risk, unrecovered map[int]bool) Owner {
		o = must(o.TakeAmid(string(rune('a'+index)), "op", index, risk, unrecovered))
		return must(must(o.Bound(&Seal{Epoch: o.Lost, Forced: true})).Serve())
	}
	want := func(o Owner, lost Epoch, risk Risk, atRiskFrom ...int) {
		t.Helper()
		atRisk := (&Map{o}).AtRisk()
		if o.Lost != lost || o.Risk != risk || len(atRisk) != len(atRiskFrom) {
			t.Fatalf("got %+v at risk from %v, want lost %d, %v, at risk from %v", o, atRisk, lost, risk, atRiskFrom)
		}
		for _, region := range atRiskFrom {
			if o.LostBy(region) == 0 || len(atRisk[region]) != 1 {
				t.Errorf("%+v has no marker of region %d", o, region)
			}
		}
	}
	first := force(Owner{Region: "east", Epoch: Initial(east), Status: Active}, west, block, nil)
	if stored, err := json.Marshal(first); err != nil || strings.Contains(string(stored), "losses") {
		t.Errorf("older releases cannot change %s (%v)", stored, err)
	}
	second := force(first, north, allow, nil)
	want(second, 202, block, east, west)
	want(must(second.Recovered(west)), 101, block, east)
	want(must(second.Recovered(east)), 202, block, west)
	want(must(must(second.Settled()).Settled()), 0, block)

	both := map[int]bool{east: true, west: true}
	want(second.WithRisk(west, limit, both), 202, block, east, west)
	want(second.WithRisk(west, limit, both).WithRisk(east, allow, both), 202, limit, east, west)
	want(must(second.Recovered(east)).WithRisk(west, allow, map[int]bool{west: true}), 202, allow, west)

	// The target of the second failover fails before it serves.
	want(force(must(first.Take("north", "op", north, limit)), 4, allow, nil), 202, block, east, west)
	// The slot returns to the region that lost it first.
	want(force(first, east, allow, nil), 202, allow, west)

	// East has handed this slot back. Its policy stays only while it has others left.
	handedBack := must(first.Recovered(east))
	want(force(handedBack, north, allow, nil), 202, allow, west)
	if o := must(force(handedBack, north, allow, map[int]bool{east: true}).Recovered(west)); o.Risk != block || !o.AtRiskFrom(map[int]bool{east: true}) {
		t.Errorf("%+v has lost east's policy", o)
	}
}
