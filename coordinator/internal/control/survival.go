package control

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/coordinator/internal/health"
	"github.com/lockstep-tx/lockstep/coordinator/internal/topics"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/survival"
)

// Survival says whether a deployment with --survive region would survive the loss of a region now.
type Survival struct {
	Survives bool   `json:"survives"`
	Why      string `json:"why,omitempty"`
	// Partly means that Survives is false only because of the accounts, participants and topics that Why names.
	Partly bool `json:"partly,omitempty"`
	// Regions says of each region whether it is current, joining or out. It is empty until the deployment is protected.
	Regions map[string]string `json:"regions,omitempty"`
	// Problems are the failures of automatic steps, which are retried.
	Problems []string `json:"problems,omitempty"`
	// Pinned lists the participants whose accounts are unavailable with their region.
	Pinned []string `json:"pinned,omitempty"`
	// RegionalTopics lists the DTM topics whose subscribers may differ between the regions.
	RegionalTopics []topics.RegionalTopic `json:"regional_topics,omitempty"`
	// AutomationOff, Drains and Leaving are the operators' intentions. Leaving lists the regions that stop with --drain-on-stop.
	AutomationOff bool                        `json:"automation_off,omitempty"`
	Drains        map[string]survival.Drained `json:"drains,omitempty"`
	Leaving       []string                    `json:"leaving,omitempty"`

	// view is what a watcher would know after one reading.
	view survival.View
	// exceptions name the participants and topics that are not protected.
	exceptions []string
}

// Unreachable returns the other regions of which no coordinator answers, not even with an error.
func (s Monitor) Unreachable(ctx context.Context, self string, limit time.Duration) (regions []string) {
	for region, response := range s.Regions.All(ctx, self, "/healthz", nil, func(string) time.Duration { return limit }) {
		if response.Err != nil && !errors.As(response.Err, new(*adminclient.StatusError)) {
			regions = append(regions, region)
		}
	}
	slices.Sort(regions)
	return regions
}

// addSurvival leaves Survival nil in a deployment that does not use the mode.
func (s Monitor) addSurvival(ctx context.Context, status *Status, owners *slot.Map) error {
	if !survival.AnyStrict(owners) && !status.wantsSurvival() {
		return nil
	}
	ctx, cancel := s.within(ctx)
	defer cancel()
	reports, reportsErr := s.Arbiter.Reports(ctx, nil)
	roster, _, rosterErr := s.Arbiter.Roster(ctx)
	var intentions survival.Intentions
	_, intentionsErr := s.Arbiter.GetJSON(ctx, survival.Table, survival.IntentionsKey, &intentions)
	policy, policyErr := s.Policy(ctx)
	table, tableErr := registry.Load(ctx, s.Arbiter)
	voters, votersErr := s.Arbiter.Voters(ctx)
	if err := errors.Join(reportsErr, rosterErr, intentionsErr, policyErr, tableErr, votersErr); err != nil {
		return fail(Unavailable, checkArbiter, "%w", err)
	}
	found := survivalOf(status.Regions, survival.View{Roster: roster, Owners: owners, Intentions: intentions}, reports)
	for _, p := range table.All() {
		if p.EffectivePlacement() == registry.Pinned {
			found.Pinned = append(found.Pinned, p.Name)
		}
	}
	switch down := slices.IndexFunc(status.Arbiter, func(c health.Component) bool { return !c.Up }); {
	case found.Why != "":
	case down >= 0:
		found.Why = fmt.Sprintf("%s is down, so another loss may end the arbiter's majority", status.Arbiter[down])
	case len(voters) < 3: // A replaced member votes once it has caught up.
		found.Why = fmt.Sprintf("the arbiter has only %d voting members", len(voters))
	case policy != Policy{}:
		found.Why = errPolicyNeedsPerson.Error()
	}
	found.Survives = found.Why == ""
	s.addRegionalTopics(ctx, status, found)
	found.except(status.Regions)
	status.Survival = found
	return nil
}

// survivalOf judges the regions and the intentions, but not the arbiter. It completes the view with the reports.
func survivalOf(regions []Region, view survival.View, reports []survival.Report) *Survival {
	found := &Survival{Regions: map[string]string{}, AutomationOff: view.Intentions.AutomationOff, Drains: view.Intentions.Drains}
	var names []string
	for _, r := range regions {
		names = append(names, r.Region)
		if view.Roster.Phase == survival.On {
			found.Regions[r.Region] = view.Roster.Regions[r.Region].State.String()
		}
		if new(survival.Detector).Observe("", []string{r.Region}, reports, 0)[0].Leaving {
			found.Leaving = append(found.Leaving, r.Region)
		}
		if r.Status == nil && !r.Rejects { // One reading cannot show that a report is old.
			reports = slices.DeleteFunc(reports, func(report survival.Report) bool { return report.Region == r.Region })
		}
	}
	for _, report := range reports {
		if report.Problem != "" && !report.Stopping {
			found.Problems = append(found.Problems, report.Problem)
		}
	}
	view.Regions = new(survival.Detector).Observe("", names, reports, 0)
	found.view = view
	working, exceptions := survival.WithoutDispensable(view.Regions)
	found.Why, found.exceptions = survival.Obstacle(view.Roster, view.Owners, working), exceptions
	if found.AutomationOff {
		found.Why = strings.TrimSuffix("the automation is off, so a failover would need an operator; "+found.Why, "; ")
	}
	return found
}

func (status *Status) wantsSurvival() bool {
	return slices.ContainsFunc(status.Regions, func(r Region) bool { return r.Status != nil && r.Status.WantsSurvival })
}

// addSurvivalWithoutArbiter follows addComponents.
func (status *Status) addSurvivalWithoutArbiter() {
	switch {
	case !status.wantsSurvival():
	case status.ArbiterUnread:
		status.Survival = &Survival{Why: "that is unknown, because the arbiter could not be read from here"}
	default:
		status.Survival = &Survival{Why: "no majority of the arbiter answers"}
		status.Arbiter[0].Effect = "With --survive region, every payment gets 503 until a majority runs. Payments then resume automatically."
	}
}

// isUnattended reports whether the coordinators fail regions over and recover them.
func (s *Survival) isUnattended() bool { return s != nil && len(s.Regions) > 0 }
