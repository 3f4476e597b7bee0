package survival

import "time"

// This file has what the coordinators tell each other through the arbiter.

// ReportPrefix starts the key of each coordinator's report in Table.
const ReportPrefix = "report/"

// Report is what a coordinator writes to the arbiter every second.
type Report struct {
	Region string `json:"region"`
	Member string `json:"member"`
	// Beat differs between any two reports of a member.
	Beat uint64 `json:"beat"`
	// Peers counts the region's running coordinators. Wants means that this one has --survive region.
	Peers int  `json:"peers"`
	Wants bool `json:"wants,omitempty"`
	// Stopping marks the last report of an orderly stop.
	Stopping bool `json:"stopping,omitempty"`
	// Leaving means that it will stop, and asks for its region to be drained first.
	Leaving bool `json:"leaving,omitempty"`
	// Parts describes its recent calls and probes. A coordinator of an older release reports none.
	Parts []Part `json:"parts,omitempty"`
	// Usage counts its latest calls by participant.
	Usage map[string]int `json:"usage,omitempty"`
	// Peak is its Detector's. A coordinator that has just started learns it from the others.
	Peak int `json:"peak,omitempty"`
	// FollowsIntentions is false for a coordinator of an older release, which ignores drains and the other Intentions.
	FollowsIntentions bool `json:"follows_intentions,omitempty"`
	// Checkpoints is false for a coordinator of an older release, which stores no positions of databases in the arbiter.
	Checkpoints bool `json:"checkpoints,omitempty"`
	// FailingStore names its etcd or journal, and FailingService a replicated participant, if that commits nothing.
	FailingStore   string `json:"failing_store,omitempty"`
	FailingService string `json:"failing_service,omitempty"`
	// LacksService means that a failing participant or store has no fault that a recovery could repair.
	LacksService bool `json:"lacks_service,omitempty"`
	// Unreachable lists the regions whose coordinators do not answer this one.
	Unreachable []string `json:"unreachable,omitempty"`
	// Blocked lists those whose gRPC addresses or replicated participants do not answer it. That may include its own.
	Blocked []string `json:"blocked,omitempty"`
	// Draining means that it is finishing its requests before a stop, and may have closed its gRPC port.
	Draining bool `json:"draining,omitempty"`
	// Stalled lists the regions for which it keeps decisions, and whose journals have not advanced in such a slot for StalledFor.
	Stalled []string `json:"stalled,omitempty"`
	// Stranded lists the regions that have handed over a slot whose accounts this coordinator could not fetch,
	// or from which its region has taken a slot without serving it.
	Stranded []string `json:"stranded,omitempty"`
	// Problem says why its last action has failed.
	Problem string `json:"problem,omitempty"`
	// Progress is the latest step of its running action, and ProgressOf is the region that the action is about.
	Progress   string `json:"progress,omitempty"`
	ProgressOf string `json:"progress_of,omitempty"`

	// These are set only while the roster is Entering, and hold for the owners with that EpochSum.
	// Adopted lists the slots that it holds at their epochs, with their accounts. Protected lists those of them that are strict,
	// and whose unfinished transactions would all survive the region.
	EpochSum  uint64 `json:"epoch_sum,omitempty"`
	Adopted   []int  `json:"adopted,omitempty"`
	Protected []int  `json:"protected,omitempty"`
}

const (
	// Window is the period whose calls a Part counts.
	Window = 3 * time.Second
	// LateAfter is how long a call may take. One that is still waiting then counts as late.
	LateAfter = time.Second
)

// PartKind is a type of Part. The texts are stored.
type PartKind string

const (
	// Store is an etcd cluster, a journal database, or the arbiter as one coordinator reaches it.
	Store PartKind = "store"
	// Participant is a replicated participant with its database.
	Participant PartKind = "participant"
)

// Cause says why a part's latest probe has failed. The texts are stored.
type Cause string

const (
	// Works means that the probe has passed. Real calls may still fail.
	Works Cause = ""
	// Starting means that the first probe has not ended.
	Starting Cause = "starting"
	// TimedOut can also mean that the part is overloaded.
	TimedOut Cause = "timed out"
	// Down means that the probe got an error.
	Down Cause = "down"
	// Unattended is for another etcd cluster of the region, which is down or has no coordinator.
	Unattended Cause = "unattended"
	// Outdated means that the part's data may be old or foreign, so that it must not be used.
	Outdated Cause = "outdated"
)

// Part is what one coordinator has observed of a store or a participant. A participant in another region also shows the link to it.
type Part struct {
	Kind   PartKind `json:"kind"`
	Region string   `json:"region"`
	Name   string   `json:"name"`
	Cause  Cause    `json:"cause,omitempty"`
	// Spared means that its region has no slots, and may rejoin or be promoted without it.
	Spared bool `json:"spared,omitempty"`
	// LacksData means that a participant's database has lost commits, or its region's etcd is empty, so that it must be copied from another region.
	LacksData bool `json:"lacks_data,omitempty"`
	Calls
}

// Calls counts real calls and probes in the last Window. Retries do not count, so a slow part cannot look overloaded because of them.
type Calls struct {
	Timely int `json:"timely,omitempty"`
	Late   int `json:"late,omitempty"`
	Failed int `json:"failed,omitempty"`
	// Demand counts the real calls that have begun, and Served those that have succeeded, however late.
	Demand int `json:"demand,omitempty"`
	Served int `json:"served,omitempty"`
	// StalledMillis is for how long several calls have waited while none succeeded, counting only stalls longer than LateAfter.
	// Clients that wait for an answer send few calls during a stall, so the counts alone would hide it.
	StalledMillis int64 `json:"stalled_ms,omitempty"`
}

// Add adds the counts of another coordinator, or of another route, in the same Window.
func (c *Calls) Add(other Calls) {
	c.Timely += other.Timely
	c.Late += other.Late
	c.Failed += other.Failed
	c.Demand += other.Demand
	c.Served += other.Served
	c.StalledMillis = max(c.StalledMillis, other.StalledMillis)
}

// parts translates the report of an older release, which only names a failing store and a failing participant.
func (r *Report) parts() []Part {
	if len(r.Parts) > 0 {
		return r.Parts
	}
	var parts []Part
	if r.FailingStore != "" {
		parts = append(parts, Part{Kind: Store, Region: r.Region, Cause: Down})
	}
	if r.FailingService != "" {
		parts = append(parts, Part{Kind: Participant, Region: r.Region, Calls: Calls{Failed: 1}})
	}
	return parts
}
