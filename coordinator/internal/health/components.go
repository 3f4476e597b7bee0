package health

import "strings"

// Path is the admin route at which a coordinator probes its region's participants and the arbiter's members.
const Path = "/v1/region/health"

// Kind is a type of component. The values are part of the HTTP API.
type Kind string

// The kinds. Region stands for all coordinators of a region, and Arbiter for a majority of its members.
const (
	Region        Kind = "region"
	Coordinator   Kind = "coordinator"
	Etcd          Kind = "etcd"
	Journal       Kind = "journal"
	Kafka         Kind = "kafka"
	Participant   Kind = "participant"
	Arbiter       Kind = "arbiter"
	ArbiterMember Kind = "arbiter member"
)

// Impact describes the failure of a component.
type Impact struct {
	// Effect says what happens to payments.
	Effect string `json:"effect,omitempty"`
	// Runbook is a page of the manual. Alert is the rule in deploy/monitoring/alerts.yaml.
	Runbook  string `json:"runbook,omitempty"`
	Alert    string `json:"alert,omitempty"`
	Critical bool   `json:"critical,omitempty"`
}

// Impacts has the impact of each kind. A test compares it with the alert rules.
var Impacts = map[Kind]Impact{
	Region:        {"Payments in this region's slots fail. So do those that need its accounts, unless its participants still run.", "runbooks/region-lost.md", "LockstepRegionDown", true},
	Coordinator:   {"Payments continue once the region's other coordinators have taken its slots.", "runbooks/alerts.md#coordinator-down", "LockstepCoordinatorDown", false},
	Etcd:          {"Payments in this region's slots cannot proceed.", "runbooks/alerts.md#store-down", "LockstepStoreDown", true},
	Journal:       {"This region's coordinators become unready. New payments that still reach them are not replicated. Repeats of older ones get 503, and so do all payments after a coordinator restarts.", "runbooks/alerts.md#store-down", "LockstepStoreDown", true},
	Kafka:         {"This region's payments are not replicated, so a failover could lose them. By default its coordinators are unready.", "runbooks/alerts.md#kafka-down", "LockstepKafkaDown", true},
	Participant:   {"Payments that need its accounts in this region fail, and its replicas fall behind.", "runbooks/alerts.md#participant-down", "LockstepParticipantDown", true},
	Arbiter:       {"Global payments, handovers and failovers stop, and a restarted coordinator serves nothing. Regional payments continue where coordinators still run, within --max-unreplicated-age.", "runbooks/arbiter-lost.md", "LockstepArbiterUnreachable", true},
	ArbiterMember: {"Payments continue while a majority runs. Losing another member or a region may make a failover impossible.", "runbooks/alerts.md#arbiter-member-down", "LockstepArbiterMemberDown", false},
}

// Component is the state of one part of a deployment. Cause and Impact are empty while it is up.
type Component struct {
	Kind Kind `json:"kind"`
	// Region is empty for the arbiter and its members. Name distinguishes components of one kind.
	Region string `json:"region,omitempty"`
	Name   string `json:"name,omitempty"`
	Up     bool   `json:"up"`
	Cause  string `json:"cause,omitempty"`
	// Reason is the type of Cause.
	Reason Reason `json:"reason,omitempty"`
	// Store is set for a participant that must not use its database: empty, foreign, behind, recovering, new-server or several.
	Store string `json:"store,omitempty"`
	// Unchecked is set for a participant that has checked its database before, and now answers without that capability.
	Unchecked bool `json:"unchecked,omitempty"`
	// HasTimedOut means that its probe got no answer in time. Only the probing process knows it.
	HasTimedOut bool `json:"-"`
	// Overloaded is set for a participant whose probe has timed out while the region's calls were succeeding.
	Overloaded bool `json:"overloaded,omitempty"`
	// Degraded means that its probe succeeds, but that its database rejects some of its real work. A failover would not cure that.
	Degraded bool `json:"degraded,omitempty"`
	// FenceAhead is set for a participant that has seen epochs which the arbiter has not given out.
	FenceAhead bool `json:"fence_ahead,omitempty"`
	// Confined is the address of a participant that a restored deployment may not call.
	Confined string `json:"confined,omitempty"`
	// FailingMillis is for how long it is known to have failed, or 0.
	FailingMillis int64 `json:"failing_ms,omitempty"`
	Impact
}

// Observed returns a component that is up if err is nil.
func Observed(kind Kind, region, name string, err error) Component {
	if err == nil {
		return Component{Kind: kind, Region: region, Name: name, Up: true}
	}
	impact, reason := Impacts[kind], ReasonOf(err)
	if isOneOfSeveral := kind == Journal && name != "" && name != JournalRows; isOneOfSeveral {
		impact.Effect = "New payments in this database's slots get 503, and those slots are not replicated. The other slots continue."
	}
	if kind == Etcd && reason == Full {
		impact.Runbook = "runbooks/etcd-full.md"
	}
	return Component{Kind: kind, Region: region, Name: name, Cause: err.Error(), Reason: reason, Impact: impact}
}

// NeedsFailover reports whether the component is down in a way that another region need not share.
func (c Component) NeedsFailover() bool {
	return !c.Up && !c.Overloaded && !c.Degraded && !c.FenceAhead && c.Confined == ""
}

// String names the component, as in "participant wallet in east".
func (c Component) String() string {
	name := strings.TrimSpace(string(c.Kind) + " " + c.Name)
	if c.Region == "" {
		return name
	}
	return name + " in " + c.Region
}

// WaitingForArbiter is in the answers of a coordinator that cannot finish starting for that reason.
const WaitingForArbiter = "waiting for the arbiter"
