package adminclient

import (
	"maps"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/internal/health"
	"github.com/lockstep-tx/lockstep/coordinator/internal/paths"
	"github.com/lockstep-tx/lockstep/region/place"
	"github.com/lockstep-tx/lockstep/region/replica"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// RegionStatus is the response of GET /v1/region/status.
type RegionStatus struct {
	replica.Status
	Member string `json:"member"`
	// Deployment is the deployment's ID.
	Deployment string `json:"deployment,omitempty"`
	// Failing has the error of each dependency that does not work: etcd, journal or kafka.
	Failing map[string]string `json:"failing,omitempty"`
	// Degraded has the error of each that rejects only some of its work. A failover would not cure that.
	Degraded map[string]string `json:"degraded,omitempty"`
	// FailingMillis has for how long each of those has failed, where that is known.
	FailingMillis map[string]int64 `json:"failing_ms,omitempty"`
	// Failures has the dependencies of Failing and Degraded as typed data. Older releases omit it; see FailedComponents.
	Failures []health.Component `json:"failures,omitempty"`
	// Connections has what this coordinator cannot reach, or only slowly.
	Connections []health.Connection `json:"connections,omitempty"`
	// UpMillis is for how long this coordinator has served.
	UpMillis int64 `json:"up_ms,omitempty"`
	// SlowJournal says what the journal's writes wait for, while they are slow.
	SlowJournal string `json:"slow_journal,omitempty"`
	// BoundLiftedMillis is for how much longer an operator has lifted --max-unreplicated-age.
	BoundLiftedMillis int64 `json:"bound_lifted_ms,omitempty"`
	// Version is the program's version. NowMillis is the coordinator's clock in Unix milliseconds.
	Version   string `json:"version"`
	NowMillis int64  `json:"now_ms"`
	// ReadsRecordFormat is the newest record format that all of the region's coordinators read, or 0 if that is unknown.
	ReadsRecordFormat int `json:"reads_record_format,omitempty"`
	// KeepFinishedMillis and KeepOutcomesMillis are its retention periods. Older releases omit them.
	KeepFinishedMillis int64 `json:"keep_finished_ms,omitempty"`
	KeepOutcomesMillis int64 `json:"keep_outcomes_ms,omitempty"`
	// Slots counts the region's slots by status. Held counts those that this coordinator holds.
	Slots map[slot.Status]int `json:"slots"`
	Held  int                 `json:"held"`
	// ArbiterMillis is the time since the arbiter last answered, or -1 if it never has.
	ArbiterMillis int64 `json:"arbiter_ms"`
	// ArbiterPercent is the used share of the arbiter's quota. While ArbiterFull, transactions with global durability are refused.
	ArbiterPercent int64 `json:"arbiter_percent"`
	ArbiterFull    bool  `json:"arbiter_full,omitempty"`
	// WantsSurvival means that a coordinator has --survive region.
	WantsSurvival bool `json:"wants_survival,omitempty"`
	// ArbiterRestored means that the arbiter has older owners than the coordinator has seen.
	ArbiterRestored bool `json:"arbiter_restored,omitempty"`
	// Paths has the recent outcomes of the work that enters the region.
	Paths []paths.Path `json:"paths,omitempty"`
	// Applied counts the effects applied since the start. ApplyLag counts the events that the replicas lack.
	Applied  uint64 `json:"applied"`
	ApplyLag uint64 `json:"apply_lag"`
	// ApplyStuck names an effect that a replica has not accepted for at least ten seconds.
	ApplyStuck string `json:"apply_stuck,omitempty"`
	// Stuck describes the transactions that do not end. Older releases omit it.
	Stuck engine.StuckSummary `json:"stuck,omitzero"`
	// Lagging says why new transactions cannot have regional durability. It is empty within --max-unreplicated-age.
	Lagging string `json:"lagging,omitempty"`
	// Incomplete lists up to 200 accounts whose replication keeps failing.
	Incomplete []place.AccountProblem `json:"incomplete,omitempty"`
	// Unsettled counts the slots that the region took in a failover and that have not recovered.
	Unsettled int `json:"unsettled,omitempty"`
	// Unadopted lists the slots that arrived without their accounts. Payments from those accounts wait.
	Unadopted []int `json:"unadopted,omitempty"`
	// UnadoptedBy names the unusable participants' databases, if all others have adopted those slots.
	UnadoptedBy string `json:"unadopted_by,omitempty"`
	// Returning counts the failed-over slots that it has not handed back. StoreEmpty means that its etcd has no record of some.
	Returning  int  `json:"returning,omitempty"`
	StoreEmpty bool `json:"store_empty,omitempty"`
	// TaskSuccessMillis has the Unix time at which each background task last completed a round, or 0 if it has not.
	TaskSuccessMillis map[string]int64 `json:"task_success_ms,omitempty"`
	// Diverged lists the transactions that this region had when it failed, and that the new owners have not taken over.
	Diverged []place.Diverged `json:"diverged,omitempty"`
}

// Unhealthy returns Failing and Degraded together.
func (s *RegionStatus) Unhealthy() map[string]string {
	all := map[string]string{}
	maps.Copy(all, s.Degraded)
	maps.Copy(all, s.Failing)
	return all
}

// FailedComponents returns Failures, or what an older release says instead.
func (s *RegionStatus) FailedComponents(region string) []health.Component {
	if len(s.Failures) > 0 {
		return s.Failures
	}
	return health.DecodeReleased(region, s.Unhealthy(), s.FailingMillis)
}

// Coordinator describes one coordinator that answered.
type Coordinator struct {
	Member  string `json:"member"`
	Version string `json:"version"`
	// OffsetMillis is how far its clock is ahead of the caller's, within half of RTTMillis.
	OffsetMillis int64 `json:"offset_ms"`
	RTTMillis    int64 `json:"rtt_ms"`
}

// AppliedPath serves the last event that the region's participants have applied, by origin index and slot.
const AppliedPath = "/v1/region/applied"

// GiveUpPath takes a POST. The coordinator then hands back the failed-over slots that its etcd does not know, and leaves their recovery markers.
// Each parameter slot names another one, which is about to be failed over.
const GiveUpPath = "/v1/region/give-up"

// LiftBoundPath takes a POST with the parameters for, a duration, and reason. The coordinator ignores --max-unreplicated-age for that long.
const LiftBoundPath = "/v1/region/lift-bound"
