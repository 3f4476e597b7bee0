package control

import (
	"errors"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/coordinator/internal/health"
	"github.com/lockstep-tx/lockstep/region/failover"
	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/storecheck"
	"github.com/lockstep-tx/lockstep/region/survival"
)

func TestStatusLeadsWithWhatSurvivalNeeds(t *testing.T) {
	current := survival.Member{State: survival.Current}
	westFails := func(s *Status) { s.Regions[1].Status = nil }
	moves := func(why string) func(*Status) {
		return func(s *Status) { s.Operation = &failover.Run{Status: failover.Running, Plan: failover.Plan{Why: why}} }
	}
	for name, c := range map[string]struct {
		east   survival.Member
		change func(*Status)
		text   string
		next   Action
	}{
		"the last current region":      {survival.Member{}, westFails, "bring west back", Action{Kind: CheckRegion, Region: "west"}},
		"a covered region follows":     {survival.Member{Covered: true}, westFails, "automatically", Action{Kind: ShowStatus}},
		"a relapse":                    {survival.Member{State: survival.Current, Failovers: 3}, func(*Status) {}, "20 minutes", Action{Kind: ShowStatus}},
		"an automatic failback":        {current, moves(unattendedReason + ": it is current"), "the coordinators drive it", Action{Kind: ShowStatus}},
		"an operator's handover":       {current, moves("maintenance"), "interrupted", Action{Kind: Resume}},
		"a reason that names the flag": {current, moves(unattendedReason + " needs a rehearsal"), "interrupted", Action{Kind: Resume}},
		"a covered region without its participant": {survival.Member{Covered: true}, func(s *Status) {
			westFails(s)
			restarted := health.Observed(health.Participant, "east", "pay", errors.New("its database server is new"))
			restarted.Store = string(storecheck.NewServer)
			s.Regions[0].Components = []health.Component{restarted}
			s.Survival.view.Regions[0].Healthy = 0
		}, "east cannot be promoted, because its participant pay is failing: its database server is new", Action{Kind: AdmitServer, Region: "east"}},
		"a covered region that is kept out": {survival.Member{Covered: true}, func(s *Status) {
			westFails(s)
			s.Survival.view.Intentions.Drains = map[string]survival.Drained{"east": {KeepOut: true}}
		}, "its drain keeps it out", Action{Kind: ReturnRegion, Region: "east"}},
		"a covered region that is joining": {survival.Member{State: survival.Joining, Covered: true}, westFails, "automatically", Action{Kind: ShowStatus}},
		"a relapse before the rejoin":      {survival.Member{Covered: true, Relapses: 1}, func(*Status) {}, "for longer before it rejoins", Action{Kind: ShowStatus}},
		"lost rows in a region that is out": {survival.Member{State: survival.Out}, func(s *Status) {
			s.Survival.view.Roster.Phase = survival.On
			s.Regions[0].Status.Failing = map[string]string{"journal rows": "256 slots have lost finished transactions"}
		}, "recovers it automatically", Action{Kind: ShowStatus}},
		"no majority": {current, func(s *Status) {
			s.Arbiter[0] = health.Observed(health.Arbiter, "", "", errors.New("no leader"))
			s.addSurvivalWithoutArbiter()
		}, "every payment gets 503", Action{Kind: CheckArbiter}},
	} {
		status := &Status{
			Arbiter: []health.Component{{Up: true}},
			Regions: []Region{
				{Region: "east", Away: 512, Status: &adminclient.RegionStatus{WantsSurvival: true}},
				{Region: "west", Slots: map[slot.Status]int{slot.Active: slot.Count}, Status: &adminclient.RegionStatus{WantsSurvival: true}},
			},
			Survival: &Survival{Regions: map[string]string{"west": "current"}, view: survival.View{
				Roster: survival.Roster{Regions: map[string]survival.Member{"east": c.east, "west": current}},
				Owners: &slot.Map{}, Regions: []survival.Health{{Name: "east", Healthy: 1}, {Name: "west"}},
			}},
		}
		c.change(status)
		first := status.listIssues(&slot.Map{})[0]
		if !strings.Contains(first.Summary+first.Effect, c.text) || first.Action.Kind != c.next.Kind || first.Action.Region != c.next.Region {
			t.Errorf("%s: the first issue is %+v", name, first)
		}
	}
}
