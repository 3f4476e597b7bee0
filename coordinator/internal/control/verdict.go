package control

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/health"
	"github.com/lockstep-tx/lockstep/coordinator/internal/paths"
	"github.com/lockstep-tx/lockstep/coordinator/internal/text"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file sums a status up. It is pure.

// Level is the severity of a verdict. The values are part of the HTTP API.
type Level string

// The levels. LevelPlanned means that only an operator's intention differs from normal service.
const (
	LevelOK       Level = "ok"
	LevelPlanned  Level = "planned"
	LevelWarning  Level = "warning"
	LevelCritical Level = "critical"
)

// Verdict answers an operator's first four questions, each with a sentence and with data.
type Verdict struct {
	Level Level `json:"level"`
	// Headline says who serves. UnservedSlots counts the slots of the other regions, and those in the middle of a failover.
	Headline      string   `json:"headline"`
	Serving       []string `json:"serving"`
	UnservedSlots int      `json:"unserved_slots"`
	// Traffic says what share of the requests has failed or stalled in the last 30 seconds. Uncounted lists the regions whose requests are unknown.
	Traffic   string   `json:"traffic"`
	Requests  int      `json:"requests"`
	Failed    int      `json:"failed"`
	Uncounted []string `json:"uncounted,omitempty"`
	// Protection says whether the loss of a region would be survived without an operator.
	Protection string `json:"protection"`
	Survives   bool   `json:"survives"`
	// Advice is the one thing to do. Action is empty if that needs no command.
	Advice string `json:"advice"`
	Action Action `json:"action,omitzero"`
}

// VerdictOf sums up a status that has its issues.
func VerdictOf(status *Status, now time.Time) Verdict {
	v := Verdict{Level: levelOf(status.Issues), Serving: []string{}}
	v.judgeService(status)
	v.judgeTraffic(status)
	v.judgeProtection(status)
	v.advise(status, now)
	return v
}

func levelOf(issues []Issue) Level {
	switch {
	case len(issues) == 0:
		return LevelOK
	case slices.ContainsFunc(issues, func(i Issue) bool { return i.Critical }):
		return LevelCritical
	case slices.ContainsFunc(issues, func(i Issue) bool { return !i.Planned && i.CausedBy == "" }):
		return LevelWarning
	}
	return LevelPlanned
}

func (v *Verdict) judgeService(status *Status) {
	hasLostMajority := len(status.Arbiter) > 0 && !status.Arbiter[0].Up && !status.ArbiterUnread
	v.UnservedSlots = slot.Count
	if hasLostMajority && status.wantsSurvival() {
		v.Headline = "No region serves, because the arbiter has no majority."
		return
	}
	var exceptions []string
	for _, r := range status.Regions {
		if served := r.owned() - r.Slots[slot.Taken]; r.Status != nil && served > 0 && !r.lacksEtcd() {
			v.Serving = append(v.Serving, r.Region)
			v.UnservedSlots -= served
		}
		if state := r.unusualState(); state != "" {
			exceptions = append(exceptions, fmt.Sprintf("Region %s %s.", r.Region, state))
		}
	}
	v.UnservedSlots = max(0, v.UnservedSlots) // Without the arbiter, two regions may claim a slot.
	slots := "all slots"
	if v.UnservedSlots > 0 {
		slots = fmt.Sprintf("%d of %d slots", slot.Count-v.UnservedSlots, slot.Count)
	}
	switch len(v.Serving) {
	case 0:
		v.Headline = "No region is known to serve."
	case 1:
		v.Headline = fmt.Sprintf("Region %s serves %s.", v.Serving[0], slots)
	default:
		v.Headline = fmt.Sprintf("Regions %s serve %s.", joinWithAnd(v.Serving), slots)
	}
	if hasLostMajority {
		exceptions = slices.Insert(exceptions, 0, "The arbiter has no majority.")
	}
	v.Headline = strings.Join(append([]string{v.Headline}, exceptions...), " ")
}

func (r *Region) lacksEtcd() bool { return r.withoutEtcd > 0 && r.withoutEtcd == len(r.Coordinators) }

// unusualState returns a predicate for the region, or "".
func (r *Region) unusualState() string {
	isEmpty := r.owned() == 0
	switch {
	case r.Maintenance:
		return "is drained"
	case isEmpty && r.Away+r.Lost > 0:
		return "is failed over"
	case r.Status == nil && r.Rejects:
		return "rejects your credentials"
	case r.Status == nil && len(r.Refused) > 0:
		return "refuses its stores"
	case r.Status == nil:
		return "does not answer"
	case r.hasFailingServer():
		return "has a failing server"
	case isEmpty:
		return "has no slots"
	}
	return ""
}

func (v *Verdict) judgeTraffic(status *Status) {
	for _, r := range status.Regions {
		v.Requests += r.Clients.Requests
		v.Failed += r.Clients.Failed
		if r.Status == nil || slices.ContainsFunc(r.Components, isSilentParticipant) {
			v.Uncounted = append(v.Uncounted, r.Region)
		}
	}
	switch percent := 100 * float64(v.Failed) / float64(max(1, v.Requests)); {
	case v.Requests == 0:
		v.Traffic = fmt.Sprintf("None was counted in the last %v.", paths.Window)
	case v.Failed > 0 && percent < 1:
		v.Traffic = fmt.Sprintf("Under 1%% failed in the last %v (%d of %d).", paths.Window, v.Failed, v.Requests)
	default:
		v.Traffic = fmt.Sprintf("%.0f%% failed in the last %v (%d of %d).", percent, paths.Window, v.Failed, v.Requests)
	}
	if len(v.Uncounted) > 0 {
		v.Traffic += fmt.Sprintf(" Requests that are sent to %s may fail without being counted.", joinWithAnd(v.Uncounted))
	}
}

func (v *Verdict) judgeProtection(status *Status) {
	switch s := status.Survival; {
	case s == nil && firstAnswering(status.Regions) == nil:
		v.Protection = "Unknown, because no coordinator answers."
	case s == nil:
		v.Protection = "The loss of a region needs an operator, because --survive region is not set."
	case status.ArbiterUnread:
		v.Protection = "Unknown, because the arbiter could not be read from here."
	case s.Partly:
		v.Protection = "The loss of a region would be survived only partly: " + s.Why + "."
	case !s.Survives:
		v.Protection = "The loss of a region would NOT be survived: " + s.Why + "."
	case len(s.Pinned) > 0:
		v.Survives = true
		v.Protection = "The loss of a region would be survived, except by the pinned accounts of " + joinWithAnd(s.Pinned) + "."
	default:
		v.Survives = true
		v.Protection = "The loss of a region would be survived."
	}
}

// advise takes the first cause that the coordinators do not handle.
func (v *Verdict) advise(status *Status, now time.Time) {
	issues := status.withoutProgress(now)
	needsOperator := func(i Issue) bool { return i.CausedBy == "" && i.Action.Kind != ShowStatus }
	switch at := slices.IndexFunc(issues, needsOperator); {
	case at >= 0:
		v.Advice, v.Action = adviceFor(&issues[at]), issues[at].Action
	case len(issues) < len(status.Issues):
		v.Advice = "Wait for the operation that is in progress."
	case v.Level == LevelOK, v.Level == LevelPlanned:
		v.Advice = "Nothing."
	default:
		v.Advice = "Nothing yet. If the first problem below lasts, follow its runbook."
	}
}

func adviceFor(i *Issue) string {
	kind, part := i.Action.Kind, i.Part
	switch isSilent := part.Kind == health.Region || part.Kind == ""; {
	case kind == AutomationOn:
		return "Switch the automation on, unless its suspension is still needed."
	case kind == ReturnRegion:
		return fmt.Sprintf("Return %s once it is fit to serve.", i.Action.Region)
	case kind == CheckArbiter && i.Reason == health.CertificateExpired:
		return "Renew the certificates of the arbiter's members."
	case kind == CheckArbiter && part.Kind == health.Arbiter:
		return "Bring a majority of the arbiter's members back."
	case kind == CheckRegion && i.Planned:
		return fmt.Sprintf("Start the coordinators of %s again.", i.Action.Region)
	case kind == CheckRegion && isSilent:
		return fmt.Sprintf("Bring %s back.", i.Action.Region)
	case kind == WatchRegion:
		return fmt.Sprintf("Bring %s back, or fail it over.", i.Action.From)
	case i.Shared:
		return fmt.Sprintf("Repair what the failing servers in %s share, such as a machine, a disk or the network.", part.Region)
	case i.needsOnlyRepair, part.Kind == health.ArbiterMember:
		return fmt.Sprintf("Repair %s.", part)
	case part.Kind == partLink && part.From != part.Region:
		return fmt.Sprintf("Repair the link between %s and %s.", part.From, part.Region)
	}
	return "Resolve this first: " + text.Shorten(i.Summary, 160)
}

func joinWithAnd(names []string) string {
	last := len(names) - 1
	if last < 1 {
		return strings.Join(names, "")
	}
	return strings.Join(names[:last], ", ") + " and " + names[last]
}
