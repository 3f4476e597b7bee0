package retries

import (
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
		"requires two regions": func(s *Schedule) { s.Regions = 3 },
		"cannot be combined":   func(s *Schedule) { s.Scenarios = append(s.Scenarios, Fault{Kind: kill, Region: "east"}) },
		`"outage" must be`:     func(s *Schedule) { s.Scenarios[0].Outage = "flood" },
		`"to" must be east`:    func(s *Schedule) { s.Scenarios[0].Outage = linkOutage },
		`"outage" requires`:    func(s *Schedule) { s.Scenarios[0] = Fault{Kind: kill, Region: "east", Outage: linkOutage} },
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
