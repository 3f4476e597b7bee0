package schedules

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/chaos/check"
	"github.com/lockstep-tx/lockstep/chaos/history"
	"github.com/lockstep-tx/lockstep/chaos/proc"
	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/survival"
)

func TestStandingDrawsHaveEveryFaultAndEveryOutageWithoutAPlannedMove(t *testing.T) {
	drawn := map[string]bool{}
	for seed := range uint64(100) {
		s := DrawStanding(seed).WithRoutineWork(true, true)
		if err := s.validate(); err != nil || !slices.Equal(s.Standing, standingFaults) {
			t.Fatalf("seed %d has %q: %v", seed, s.Standing, err)
		}
		for _, f := range s.Scenarios {
			drawn[f.Outage] = true
		}
	}
	missing := slices.DeleteFunc(slices.Concat(drawnOutages, drawnTimelines), func(outage string) bool { return drawn[outage] })
	if want := []string{failbackSourceOutage, failbackTargetOutage, failoverOutage, drainingRestartsOutage, drainOutage}; !slices.Equal(missing, want) {
		t.Errorf("%q were not drawn, want %q", missing, want)
	}
}

func TestMostSurvivalDrawsHaveStandingFaults(t *testing.T) {
	byNumber := map[int]int{}
	for seed := range uint64(200) {
		s := DrawSurvival(seed)
		if err := s.validate(); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		byNumber[len(s.Standing)]++
	}
	if byNumber[0] == 0 || byNumber[0] > 80 || byNumber[2] == 0 || byNumber[3] == 0 {
		t.Errorf("the schedules by their number of standing faults are %v", byNumber)
	}
}

func TestStandingFaultsAreSavedAndValidated(t *testing.T) {
	dir, want := t.TempDir(), DrawStanding(2)
	if err := want.Save(dir); err != nil {
		t.Fatal(err)
	}
	if got, err := LoadSchedule(dir); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v and %v, want %+v", got, err, want)
	}
	for text, change := range map[string]func(*Schedule){
		"must have only":   func(s *Schedule) { s.Standing = []string{"flood"} },
		"requires survive": func(s *Schedule) { s.Scenarios = []Fault{{Kind: kill, Region: "east"}} },
		"would wait":       func(s *Schedule) { s.Scenarios[0].Outage = drainOutage },
	} {
		s := OneOutage(1, killOutage, "east", "west")
		s.Standing = standingFaults
		change(&s)
		if err := s.validate(); err == nil || !strings.Contains(err.Error(), text) {
			t.Errorf("got %v, want %q", err, text)
		}
	}
}

func TestStatusMustExceptExactlyTheStandingFaults(t *testing.T) {
	s := Schedule{Regions: 2, Standing: standingFaults}
	const dead = "west cannot use its database of retired; east cannot use its database of retired"
	const rows = "SQL in east rejects the rows of these accounts, which stay usable: customers/customer0; " +
		"SQL in west rejects the rows of these accounts, which stay usable: customers/customer1"
	for why, want := range map[string]bool{
		dead + "; " + rows:             true,
		dead:                           false,
		rows:                           false,
		dead + " and gateway; " + rows: false,
		dead + "; " + rows + "; customers/customer0":    false,
		dead + "; " + rows + "; west cannot take over…": false,
	} {
		var r regionStatus
		r.Survival.Partly, r.Survival.Why = true, why
		if got := s.isProtected(r); got != want {
			t.Errorf("%q: got %v, want %v", why, got, want)
		}
		if (Schedule{Regions: 2, Standing: []string{outsideService}}).isProtected(r) {
			t.Errorf("%q passes beside only an outside service", why)
		}
	}
	var whole regionStatus
	if whole.Survival.Survives = true; s.isProtected(whole) {
		t.Error("a status passes that names no standing fault")
	}
}

func TestOnlyADeadParticipantExcusesTheFailback(t *testing.T) {
	for _, c := range []struct {
		standing string
		east     survival.State
		want     bool
	}{{deadParticipant, survival.Current, true}, {deadParticipant, survival.Joining, false}, {rejectedRow, survival.Current, false}} {
		arbiter := proc.Survival{Active: map[string]int{"west": slot.Count}, Roster: survival.Roster{Phase: survival.On,
			Regions: map[string]survival.Member{"east": {State: c.east, Displaced: true}, "west": {State: survival.Current}}}}
		if got := (Schedule{Standing: []string{c.standing}}).isSettled(arbiter); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}

func TestOnlyTheMessagesOfCommittedTransfersMayWait(t *testing.T) {
	transfer := func(gid string, value history.Value) *order {
		return &order{protocol: customerTransfer, Request: check.Request{Key: gid, Answers: []check.Answer{{Value: value}}}}
	}
	orders := []*order{transfer("a", history.Committed), transfer("b", history.Aborted)}
	if err := checkMessages(orders, map[string]bool{"a": true}, map[string]int{"a": 2}); err != nil {
		t.Error(err)
	}
	for want, err := range map[string]error{
		"a was never sent":         checkMessages(orders, map[string]bool{"a": true}, nil),
		"undelivered message of a": checkMessages(orders, nil, map[string]int{"a": 2}),
		"payment is unfinished":    checkMessages(orders, map[string]bool{"a": true, "payment": true}, map[string]int{"a": 2}),
		"b was sent without":       checkMessages(orders, map[string]bool{"a": true}, map[string]int{"a": 2, "b": 1}),
	} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestVerifyMayFailOnlyForAStandingFault(t *testing.T) {
	const dead = "ok   writes in east: 8 slots\nFAIL participant retired in east: connection refused\n"
	for output, want := range map[string]bool{dead: true, dead + "FAIL west hears east: never\n": false, "the arbiter does not answer\n": false} {
		if got := failsOnlyFor([]string{retired}, output); got != want {
			t.Errorf("%q: got %v, want %v", output, got, want)
		}
	}
}

func TestAStandingFaultHidesNoHeadline(t *testing.T) {
	var dead headline
	dead.Part.Name = retired
	issues := []headline{dead, {Summary: "its consequence", CausedBy: "participant retired in west"}, {Summary: "another cause"}}
	if h, exists := headlineBeside([]string{retired}, issues); !exists || h.Summary != "another cause" {
		t.Errorf("got %+v", h)
	}
	if h, _ := headlineBeside(nil, issues); h != dead {
		t.Errorf("without standing faults: got %+v", h)
	}
}

func TestNoDrawDestroysTheOnlyCopy(t *testing.T) {
	for seed := range uint64(1000) {
		for _, s := range []Schedule{DrawSurvival(seed), DrawStanding(seed)} {
			if endsCoversEarly := s.ArbiterBudgetMib > 0 || s.KeepFinished != ""; endsCoversEarly && s.hasEvent(rolledBackEvent) {
				t.Fatalf("seed %d rolls the survivor back while the other region is not covered", seed)
			}
		}
	}
}
