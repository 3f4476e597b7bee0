package schedules

import (
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/chaos/check"
	"github.com/lockstep-tx/lockstep/chaos/history"
)

func TestOnlyUnaffordableRequestsAreRefused(t *testing.T) {
	for amount, right := range map[int64]history.Value{100: history.Committed, unaffordable: history.Aborted} {
		for _, value := range []history.Value{history.Committed, history.Aborted} {
			o := &order{protocol: withdrawal, amount: amount}
			o.Answers = []check.Answer{{Error: "503"}, {Value: value}}
			if err := checkRefusals([]*order{o}); (err == nil) != (value == right) {
				t.Errorf("a withdrawal of %d was %s: %v", amount, value, err)
			}
		}
	}
}

func TestInvalidSurvivalSchedulesAreRefused(t *testing.T) {
	for want, change := range map[string]func(*Schedule){
		"requires 3 regions": func(s *Schedule) { s.Scenarios[0].Outage = doubleOutage },
		"cannot be combined": func(s *Schedule) { s.Scenarios = append(s.Scenarios, Fault{Kind: kill, Region: "east"}) },
		`"outage" must be`:   func(s *Schedule) { s.Scenarios[0].Outage = "flood" },
		"keep_finished":      func(s *Schedule) { s.Scenarios[0].Outage = expiredOutage },
		"require each other": func(s *Schedule) { s.Scenarios[0].Outage = timelineOutage },
		"the only scenario":  func(s *Schedule) { s.Rate, s.WaitingSagas = 10, 5 },
		"an event's kind":    func(s *Schedule) { s.Scenarios[1].Timeline[0].Kind = "flood" },
		"of the event drain": func(s *Schedule) { s.Scenarios[1].Timeline[0].Kind = drainOutage },
		`"outage" requires`:  func(s *Schedule) { s.Scenarios = []Fault{{Kind: kill, Region: "east", Outage: linkOutage}} },
	} {
		s := Survival(2)
		if err := s.validate(); err != nil {
			t.Fatal(err)
		}
		change(&s)
		if err := s.validate(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestSurvivalDrawsAreValidAndCoverEveryOutage(t *testing.T) {
	drawn := map[int]map[string]bool{2: {}, 3: {}}
	for n := range 2 * len(drawnOutages) {
		s := DrawSurvival(uint64(1000+n)).WithRoutineWork(true, true)
		if err := s.validate(); err != nil || s.Regions != 2+n%2 {
			t.Fatalf("seed %d, %d regions: %v", s.Seed, s.Regions, err)
		}
		for _, f := range s.Scenarios {
			drawn[s.Regions][f.Outage] = true
		}
	}
	for regions, seen := range drawn {
		for _, outage := range slices.Concat(drawnOutages, drawnTimelines, []string{timelineOutage}) {
			if worksWith(outage, regions) && !seen[outage] {
				t.Errorf("%s was not drawn on %d regions", outage, regions)
			}
		}
	}
}

func TestSurvivalCountsOnlyCompletedSteps(t *testing.T) {
	steps, err := stepsIn(`{"runs": [
		{"plan": {"kind": "failover"}, "status": "done"},
		{"plan": {"kind": "failover"}, "status": "aborted"},
		{"plan": {"kind": "failback"}, "status": "done"}
	], "audit": [
		{"act": "survive region", "text": "promote east: it is out, because it has not reported"},
		{"act": "survive region", "text": "promote west: no region is current"},
		{"act": "survive region", "text": "recover east: it answers again"},
		{"act": "survive region", "text": "admit east: it has recovered"}]}`)
	if err != nil || steps[Failovers] != 1 || steps[Rejoins] != 1 || steps[Promotions] != 1 {
		t.Errorf("got %v and %v, want one step of each kind", steps, err)
	}
}
