package control

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/health"
	"github.com/lockstep-tx/lockstep/coordinator/internal/text"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// Check is one result of a preflight or a verification. A waived check is not OK, but blocks nothing.
type Check struct {
	Name   string `json:"name"`
	OK     bool   `json:"ok"`
	Waived bool   `json:"waived,omitempty"`
	Text   string `json:"text"`
	// Warning marks a check that is OK and still needs attention.
	Warning bool `json:"warning,omitempty"`
	// List means that Text has one item per line, each already escaped.
	List   bool   `json:"list,omitempty"`
	Action Action `json:"action,omitzero"`
}

// Passed reports whether every check is OK or waived.
func Passed(checks []Check) bool {
	return !slices.ContainsFunc(checks, func(c Check) bool { return !c.OK && !c.Waived })
}

// waivable holds the first words of the checks that an operator may waive. Any other failure would also fail the move.
var waivable = []string{"lag", "version", "clock", "kafka", "catch-up", "database"}

// A batch rolls back at a deadline that one process writes and others read, so their clocks must roughly agree.
const (
	arbiterRTTMax = time.Second
	clockSkewMax  = time.Second
)

// preflight collects the checks of one move.
type preflight struct {
	MoveRequest
	checks []Check
	// targetPolls means that the target reads the source's journal while Kafka fails.
	targetPolls bool
}

func (p *preflight) add(name string, ok bool, format string, args ...any) *Check {
	first, _, _ := strings.Cut(name, " ")
	p.checks = append(p.checks, Check{Name: name, OK: ok, Waived: !ok && slices.Contains(p.Waive, first), Text: fmt.Sprintf(format, args...)})
	return &p.checks[len(p.checks)-1]
}

func (p *preflight) involves(region string) bool { return region == p.From || region == p.To }

// Preflight checks whether the requested slots can move. It changes nothing.
func (s Monitor) Preflight(ctx context.Context, req MoveRequest) ([]Check, error) {
	selected, err := parseSlots(req.Slots)
	if err != nil {
		return nil, err
	}
	for _, name := range []string{req.From, req.To} {
		if _, known := s.File.Regions[name]; !known {
			return nil, invalid("", "region %q is not one of %s", name, strings.Join(s.File.Names(), ", "))
		}
	}
	for _, name := range req.Waive {
		if !slices.Contains(waivable, name) {
			return nil, invalid("waive", "%q; %s can be waived", name, strings.Join(waivable, ", "))
		}
	}
	regions, owners, err := s.settledRegions(ctx, s.servingRegion, req.Waive)
	if err != nil {
		return nil, err
	}
	p, slots := &preflight{MoveRequest: req}, selected.ownedBy(owners, req.From)
	p.targetPolls = slices.ContainsFunc(regions, func(r Region) bool { return r.Region == req.To && r.canSpare(health.Kafka) })
	facts, err := s.readPreflight(ctx, p, regions, owners)
	if err != nil {
		return nil, err
	}
	dep := facts.dep
	if err := notRemoved(&dep, req.To); err != nil {
		return nil, err
	}
	p.checks = facts.members
	for _, check := range slices.Concat(facts.stores...) {
		check.Waived = !check.OK && slices.Contains(req.Waive, "database")
		p.checks = append(p.checks, check)
	}
	p.add("arbiter", facts.arbiterTook < arbiterRTTMax, "a majority answers in %v, %d slots have owners", facts.arbiterTook.Round(time.Millisecond), slot.Count)
	if facts.operation == "" {
		p.add("operation", true, "no other operation is in progress")
	} else {
		p.add("operation", false, "%s; %s", facts.operation, awaitOperation.Note)
	}
	p.checkRecovery(&dep, owners, slots)
	if len(facts.roster.NotCurrent([]string{req.To})) > 0 {
		p.add("roster", false, "%s is %s, so it may lack commits and accounts; wait until it has rejoined", req.To, facts.roster.Regions[req.To].State)
	}
	if facts.loss != nil && !facts.loss.CaughtUp {
		p.add("catch-up", false, "%s lost its disks, and its accounts have not passed a comparison since", req.To).Action = Action{Kind: RecoverRegion, Region: req.To}
	}
	versions := map[string]bool{}
	for _, r := range regions {
		if p.involves(r.Region) {
			p.checkRegion(&r, versions)
		}
	}
	if len(versions) > 0 {
		p.add("version", len(versions) == 1, "the coordinators run version %s", strings.Join(slices.Sorted(maps.Keys(versions)), ", "))
	}
	for _, probed := range facts.participants {
		part, can, err := probed.participant, probed.can, probed.err
		effect, ok, action := handoverEffect(&part, &dep, owners, slots, req.To)
		problem := ""
		switch {
		case part.Endpoints[req.To] == "" && part.Placement != registry.Pinned:
			problem, action = "; it has no endpoint in region "+req.To, Action{Kind: SetEndpoint, Participant: part.Name, Region: req.To}
		case err == nil && probed.isComplete && outdated(&part, can) != "":
			problem = fmt.Sprintf("; it is registered as %s, but %s", Capabilities(part.Can), outdated(&part, can))
			action = Action{Kind: ProbeParticipant, Participant: part.Name}
		}
		p.add("participant "+part.Name, err == nil && ok && problem == "", "%s%s; %s%s", Capabilities(&can), because(err), effect, problem).Action = action
	}
	return p.checks, nil
}

// checkRecovery fails for slots that have not recovered from a failover. They cannot drain, so the move would hold the lock forever.
func (p *preflight) checkRecovery(dep *arbiter.Deployment, owners *slot.Map, slots []int) {
	lost := map[string]int{}
	for _, n := range slots {
		if epoch := owners[n].Lost; epoch != 0 {
			lost[dep.Name(epoch.Region())]++
		}
	}
	// A recovered slot keeps its at-risk policy until the others have recovered. After a move, that could no longer be changed.
	for failed, atRisk := range owners.AtRisk() {
		for _, n := range atRisk {
			if owners[n].Lost == 0 && slices.Contains(slots, n) {
				lost[dep.Name(failed)]++
			}
		}
	}
	if len(lost) == 0 {
		p.add("loss", true, "no slot is recovering from a failover")
		return
	}
	var parts []string
	for _, region := range slices.Sorted(maps.Keys(lost)) {
		parts = append(parts, fmt.Sprintf("%d slots were taken by force from %s", lost[region], region))
	}
	p.add("loss", false, "%s, and their recovery is incomplete: it completes automatically when the region returns (docs/runbooks/region-returned.md), or run region abandon if its disks are lost", strings.Join(parts, ", "))
}

// checkRegion checks the source or the target, and collects its coordinators' versions.
func (p *preflight) checkRegion(r *Region, versions map[string]bool) {
	if r.Status == nil {
		p.add("region "+r.Region, false, "no coordinator answers: %s", r.Error)
		return
	}
	p.add("region "+r.Region, true, "a coordinator answers %s", r.Error)
	p.add("arbiter from "+r.Region, r.Status.ArbiterMillis >= 0 && r.Status.ArbiterMillis < 5000, "heard %s", ago(r.Status.ArbiterMillis))
	for _, failed := range r.failures(func(origin string) bool { return origin == p.From }) {
		check := p.add(failed.Name, false, "%s", failed.Text)
		check.Waived = check.Waived || failed.Waived && p.targetPolls
	}
	limit := min(clockSkewMax, millis(p.DeadlineMillis)/10)
	for _, c := range r.Coordinators {
		versions[c.Version] = true
		skew := max(c.OffsetMillis, -c.OffsetMillis) - c.RTTMillis/2
		p.add("clock of "+c.Member, skew <= limit.Milliseconds(), "%d ms ahead of this machine (within %d ms); the limit is %v, because batch deadlines use the clock", c.OffsetMillis, c.RTTMillis/2, limit)
	}
	if r.Region == p.From {
		p.add("unpublishable slots", len(r.Status.Unpublishable) == 0, "%d chains of %s do not continue in its journal", len(r.Status.Unpublishable), p.From)
	} else if origin := originOf(r.Status, p.From); origin != nil {
		p.add("lag", origin.LagMillis <= p.MaxLagMillis && origin.HeardMillis >= 0, "%s is %d ms and %d events behind %s, heard %s; at most %v", p.To, origin.LagMillis, origin.LagEvents, p.From, ago(origin.HeardMillis), millis(p.MaxLagMillis))
		p.add("stopped slots", len(origin.Stopped) == 0, "%d chains of %s are stopped in %s", len(origin.Stopped), p.From, p.To)
	}
}

// because formats an error as a suffix. It returns "" for nil.
func because(err error) string {
	if err == nil {
		return ""
	}
	return fmt.Sprintf(" (%s)", text.Shorten(err.Error(), 300))
}

// withWaivers adds the waived checks to a reason for the audit.
func withWaivers(reason string, checks []Check) string {
	var names []string
	for _, c := range checks {
		if c.Waived {
			names = append(names, c.Name)
		}
	}
	if len(names) == 0 {
		return reason
	}
	return fmt.Sprintf("%s (waived: %s)", reason, strings.Join(names, ", "))
}
