package control

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/coordinator/internal/health"
	"github.com/lockstep-tx/lockstep/coordinator/internal/paths"
	"github.com/lockstep-tx/lockstep/coordinator/internal/text"
	"github.com/lockstep-tx/lockstep/coordinator/internal/witness"
	"github.com/lockstep-tx/lockstep/region/delay"
	"github.com/lockstep-tx/lockstep/region/failover"
	"github.com/lockstep-tx/lockstep/region/place"
	"github.com/lockstep-tx/lockstep/region/replica"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// Status is the state of a deployment.
type Status struct {
	// Verdict sums up the other fields. Older releases omit it.
	Verdict Verdict  `json:"verdict,omitzero"`
	Regions []Region `json:"regions"`
	// Owners names the owner of each slot.
	Owners []string `json:"owners"`
	// Operation is the handover or failover in progress.
	Operation *failover.Run `json:"operation,omitempty"`
	Drift     DriftStatus   `json:"drift"`
	// Arbiter has the arbiter and its members. If the first is down, only Regions, Survival and Issues are also set.
	Arbiter []health.Component `json:"arbiter,omitempty"`
	// ArbiterUnread means that the arbiter is down only for the reader of this status, and that the coordinators reach a majority.
	ArbiterUnread bool `json:"arbiter_unread,omitempty"`
	// Survival is set with --survive region.
	Survival *Survival `json:"survival,omitempty"`
	// Issues lists the conditions that need an operator, most urgent first. Each cause precedes its consequences.
	Issues []Issue `json:"issues"`
}

// Region is the state of one region.
type Region struct {
	Region string `json:"region"`
	// State is "up", "unreachable", or for example "up 1/2" if one of two coordinators answers.
	State string              `json:"state"`
	Error string              `json:"error,omitempty"`
	Slots map[slot.Status]int `json:"slots"`
	// Forced counts the unrecovered slots that it took in a failover. Lost counts those that were taken from it.
	Forced int `json:"forced,omitempty"`
	Lost   int `json:"lost,omitempty"`
	// Status merges the responses of its coordinators. It is nil if none answers.
	Status *adminclient.RegionStatus `json:"status,omitempty"`
	// Blocked are the accounts that cannot be debited. BlockedError says why the list may be incomplete.
	Blocked      []place.AccountProblem    `json:"blocked,omitempty"`
	BlockedError string                    `json:"blocked_error,omitempty"`
	Coordinators []adminclient.Coordinator `json:"coordinators,omitempty"`
	// Waiting are the first accounts whose rows a sidecar's database rejects. They stay usable.
	Waiting []place.AccountProblem `json:"waiting,omitempty"`
	// Retention is empty until its participants have first been asked to compact their history.
	Retention RetentionStatus `json:"retention,omitzero"`
	// remnants says what else is reachable if no coordinator answers.
	remnants string
	// distress is the last message of a coordinator that does not answer.
	distress   string
	viewpoints []viewpoint
	// silenceReason is the type of Error.
	silenceReason health.Reason
	// withoutEtcd counts the coordinators that answer, and cannot use their etcd.
	withoutEtcd int
	// survival is Status.Survival, which decides the advice.
	survival *Survival
	// Components has its coordinators and, if one answers, its stores and participants.
	Components []health.Component `json:"components,omitempty"`
	// AtRisk has the policies of the accounts that were failed over from it.
	AtRisk []AtRisk `json:"at_risk,omitempty"`
	// Away counts the slots that a failover took from it and that have not moved back.
	Away int `json:"away,omitempty"`
	// Refused lists its coordinators that run but serve nothing, because their stores are not the region's current ones.
	Refused []witness.Refused `json:"refused,omitempty"`
	// Clients has the outcomes of the requests that it has recently taken.
	Clients ClientOutcomes `json:"clients,omitzero"`
	// Rejects means that a coordinator runs but refuses the caller's credentials.
	Rejects bool `json:"rejects,omitempty"`
	// Maintenance means that a drain has emptied it, so that its servers may stop.
	Maintenance bool `json:"maintenance,omitempty"`
}

func (r *Region) owned() int {
	return r.Slots[slot.Active] + r.Slots[slot.Draining] + r.Slots[slot.Sealed] + r.Slots[slot.Taken]
}

// failedOver reports whether all of the region's slots were taken and have not recovered. Such a region may be silent.
func (r *Region) failedOver() bool { return r.Lost > 0 && r.owned() == 0 }

// failedOverRegions maps the regions that were failed over to the number of slots taken from them.
func failedOverRegions(regions []Region) map[string]int {
	lost := map[string]int{}
	for _, r := range regions {
		if r.failedOver() {
			lost[r.Region] = r.Lost
		}
	}
	return lost
}

// Exposed returns the number of events that some other region would lack if this one failed now.
func (r *Region) Exposed() uint64 {
	worst := uint64(0)
	for _, n := range r.Status.Unacknowledged {
		worst = max(worst, n)
	}
	return uint64(r.Status.Unpublished) + worst
}

// Status asks the arbiter, every coordinator and every participant.
func (s Monitor) Status(ctx context.Context) (*Status, error) {
	status, err := s.readStatus(ctx)
	if err == nil {
		return status, nil
	}
	partial, err := s.StatusWithoutArbiter(ctx, err)
	if err != nil || !partial.ArbiterUnread {
		return partial, err
	}
	// The first read may have gone to the one member that hangs.
	if status, err = s.readStatus(ctx); isArbiterOutage(err) {
		return partial, nil
	}
	return status, err
}

func (s Monitor) readStatus(ctx context.Context) (*Status, error) {
	regions, owners, err := s.regions(ctx)
	if err != nil {
		return nil, err
	}
	if err := s.addRefused(ctx, regions); err != nil {
		return nil, err
	}
	out := &Status{Regions: regions}
	var probes sync.WaitGroup
	probes.Go(func() { s.addComponents(ctx, out, nil) })
	s.accounts.addBlocked(ctx, regions)
	probes.Wait()
	s.addRetention(ctx, regions)
	if err := s.addFailovers(ctx, regions, owners); err != nil {
		return nil, err
	}
	for _, owner := range owners {
		out.Owners = append(out.Owners, owner.Region)
	}
	if out.Operation, err = s.current(ctx); err != nil {
		return nil, err
	}
	if out.Drift, err = s.drift.DriftStatus(ctx); err != nil { // The other results must survive unreadable findings.
		out.Drift.Problem = err.Error()
	}
	if err := s.addSurvival(ctx, out, owners); err != nil {
		return nil, err
	}
	out.Drift.holdBack(regions)
	out.conclude(owners)
	return out, nil
}

// conclude derives the issues and the verdict from what was read.
func (status *Status) conclude(owners *slot.Map) {
	status.Issues = status.listIssues(owners)
	status.addClients()
	status.Verdict = VerdictOf(status, time.Now())
}

func (status *Status) listIssues(owners *slot.Map) []Issue {
	for i := range status.Regions {
		r := &status.Regions[i]
		r.survival = status.Survival
		r.Maintenance = status.Survival.isDrained(r.Region) && r.owned() == 0
	}
	var operation string
	if !status.hasAutomaticOperation() {
		operation = progressText(status.Operation, owners)
	}
	return issues(status.Regions, operation, status.Drift, status.addIssues, status.addSurvivalIssues)
}

// regions asks the arbiter and every coordinator.
func (s Monitor) regions(ctx context.Context) ([]Region, *slot.Map, error) {
	return s.readRegions(ctx, s.region)
}

// regionReader is region or servingRegion.
type regionReader func(ctx context.Context, name string) Region

func (s Monitor) readRegions(ctx context.Context, read regionReader) ([]Region, *slot.Map, error) {
	ctx, cancel := s.within(ctx)
	defer cancel()
	dep, owners, err := s.membership(ctx)
	if err != nil {
		return nil, nil, err
	}
	out := make([]Region, len(dep.Members()))
	var all sync.WaitGroup
	for i, name := range dep.Members() {
		all.Go(func() {
			r := read(ctx, name)
			for _, owner := range owners {
				if owner.Region == name {
					r.Slots[owner.Status]++
				}
				if owner.Region == name && awaitsHandBack(dep, owner) {
					r.Forced++
				}
				if owner.LostBy(dep.Index(name)) != 0 {
					r.Lost++
				}
			}
			out[i] = r
		})
	}
	all.Wait()
	return out, owners, nil
}

// settledRegions repeats readRegions for up to Timeout while a dependency fails whose check is not waived.
// A probe's result can be some seconds old, so a service that has just recovered may still be reported.
func (s Monitor) settledRegions(ctx context.Context, read regionReader, waived []string) ([]Region, *slot.Map, error) {
	counts := func(failed Check) bool {
		return !failed.Waived && !slices.Contains(waived, strings.Fields(failed.Name)[0])
	}
	for deadline := time.Now().Add(s.Timeout); ; {
		regions, owners, err := s.readRegions(ctx, read)
		up := func(name string) bool {
			return slices.ContainsFunc(regions, func(r Region) bool { return r.Region == name && r.Status != nil })
		}
		failing := func(r Region) bool { return r.Status != nil && slices.ContainsFunc(r.failures(up), counts) }
		if err != nil || !slices.ContainsFunc(regions, failing) || time.Now().After(deadline) {
			return regions, owners, err
		}
		if err := delay.Sleep(ctx, 500*time.Millisecond); err != nil {
			return nil, nil, err
		}
	}
}

func mergeStatuses(name string, results []adminclient.CoordinatorStatus) Region {
	r := Region{Region: name, State: "unreachable", Slots: map[slot.Status]int{}}
	var errs []error
	for i := range results {
		r.Components = append(r.Components, health.Observed(health.Coordinator, name, text.Host(results[i].Address), results[i].Err))
		if err := results[i].Err; err != nil {
			errs = append(errs, err)
			continue
		}
		r.viewpoints = append(r.viewpoints, viewpoint{text.Host(results[i].Address), results[i].Status.ArbiterMillis, results[i].Status.Connections})
		if results[i].Status.Failing[string(health.Etcd)] != "" {
			r.withoutEtcd++
		}
		r.merge(&results[i].Status)
		r.Coordinators = append(r.Coordinators, results[i].Coordinator)
	}
	switch {
	case len(results) == 0:
		r.Error = fmt.Sprintf("the regions file has no admin address of region %s", name)
	case len(errs) == 0:
		r.State = "up"
	default:
		r.Error, r.Rejects = errors.Join(errs...).Error(), slices.ContainsFunc(errs, adminclient.Rejected)
		r.silenceReason = silenceReasonOf(errs)
		if r.Status != nil {
			r.State = fmt.Sprintf("up %d/%d", len(r.Coordinators), len(results))
		}
	}
	return r
}

// merge adds one coordinator's response. Facts about the whole region come from the first response.
func (r *Region) merge(st *adminclient.RegionStatus) {
	if r.Status == nil {
		r.Status = st
		return
	}
	sum := r.Status
	sum.Failures = mergeFailures(sum.FailedComponents(r.Region), st.FailedComponents(r.Region))
	sum.Open += st.Open
	sum.Unpublished += st.Unpublished
	sum.Returning = max(sum.Returning, st.Returning)
	sum.StoreEmpty = sum.StoreEmpty || st.StoreEmpty
	sum.Held += st.Held
	sum.Paths = paths.Merge(sum.Paths, st.Paths)
	sum.WantsSurvival = sum.WantsSurvival || st.WantsSurvival
	sum.ArbiterRestored = sum.ArbiterRestored || st.ArbiterRestored
	sum.ApplyStuck = cmp.Or(sum.ApplyStuck, st.ApplyStuck)
	sum.UpMillis = min(sum.UpMillis, st.UpMillis)
	sum.SlowJournal = cmp.Or(sum.SlowJournal, st.SlowJournal)
	sum.Connections = slices.Concat(sum.Connections, st.Connections)
	sum.Stuck = sum.Stuck.Merge(st.Stuck)
	sum.NotKept = cmp.Or(sum.NotKept, st.NotKept)
	sum.Lagging = cmp.Or(sum.Lagging, st.Lagging)
	sum.Diverged = append(sum.Diverged, st.Diverged...)
	sum.Incomplete = append(sum.Incomplete, st.Incomplete...)
	if len(sum.Unadopted) == 0 {
		sum.UnadoptedBy = st.UnadoptedBy
	} else if len(st.Unadopted) > 0 && st.UnadoptedBy != sum.UnadoptedBy {
		sum.UnadoptedBy = ""
	}
	sum.Unadopted = append(sum.Unadopted, st.Unadopted...)
	for name, problem := range st.Failing {
		put(&sum.Failing, name, problem)
	}
	for name, problem := range st.Degraded {
		put(&sum.Degraded, name, problem)
	}
	for name, lasted := range st.FailingMillis {
		put(&sum.FailingMillis, name, max(sum.FailingMillis[name], lasted))
	}
	sum.BoundLiftedMillis = max(sum.BoundLiftedMillis, st.BoundLiftedMillis)
	for n, reason := range st.Unpublishable {
		put(&sum.Unpublishable, n, reason)
	}
	for peer, n := range st.Unacknowledged {
		put(&sum.Unacknowledged, peer, sum.Unacknowledged[peer]+n)
	}
	for _, theirs := range st.Origins {
		if ours := originOf(sum, theirs.Region); ours != nil {
			isCutOff := cannotRead(ours) || cannotRead(&theirs)
			ours.KafkaError = cmp.Or(ours.KafkaError, theirs.KafkaError)
			ours.ReadsJournal = ours.KafkaError != "" && !isCutOff
			ours.Foreign += theirs.Foreign
		}
	}
}

// cannotRead reports whether some of an origin's events arrive neither from its Kafka nor from its journal.
func cannotRead(origin *replica.OriginStatus) bool {
	return origin.KafkaError != "" && !origin.ReadsJournal
}

// mergeFailures keeps the longest failure of each dependency.
func mergeFailures(all, more []health.Component) []health.Component {
	for _, c := range more {
		if at := slices.IndexFunc(all, func(other health.Component) bool { return other.Key() == c.Key() }); at < 0 {
			all = append(all, c)
		} else if c.FailingMillis >= all[at].FailingMillis {
			all[at] = c
		}
	}
	return all
}

func put[K comparable, V any](m *map[K]V, key K, value V) {
	if *m == nil {
		*m = map[K]V{}
	}
	(*m)[key] = value
}

func originOf(st *adminclient.RegionStatus, region string) *replica.OriginStatus {
	for i := range st.Origins {
		if st.Origins[i].Region == region {
			return &st.Origins[i]
		}
	}
	return nil
}

// FailedDependencies returns a failed check for each of a reachable region's own dependencies that does not work.
func (r *Region) FailedDependencies() []Check { return r.failures(func(string) bool { return false }) }

// canSpare reports whether a region can replicate and move slots while one of its parts fails.
func (r *Region) canSpare(part health.Kind) bool {
	return part == health.Kafka && r.Status != nil && r.Status.WantsSurvival
}

// failures is FailedDependencies, plus a check for each needed origin whose Kafka the region cannot read.
// The checks of a Kafka are waived where the regions read each other's journals instead.
func (r *Region) failures(needed func(origin string) bool) []Check {
	var out []Check
	unhealthy := r.Status.Unhealthy()
	for _, name := range slices.Sorted(maps.Keys(unhealthy)) {
		out = append(out, Check{Name: name + " in " + r.Region, Text: unhealthy[name], Waived: r.canSpare(health.Kind(name))})
	}
	for _, origin := range r.Status.Origins {
		if origin.KafkaError != "" && needed(origin.Region) {
			out = append(out, Check{Name: fmt.Sprintf("kafka of %s from %s", origin.Region, r.Region), Text: origin.KafkaError, Waived: origin.ReadsJournal})
		}
	}
	return out
}

func progressText(run *failover.Run, owners *slot.Map) string {
	switch {
	case run != nil && run.Status == failover.Running:
		return Describe(run) + " is in progress, or its command was interrupted"
	case run != nil:
		return fmt.Sprintf("%s is %s", Describe(run), run.Status)
	}
	for _, owner := range owners {
		if owner.Op != "" {
			return "operation " + owner.Op + " has slots that are being moved"
		}
	}
	return ""
}

// Describe names an operation, who started it, and when.
func Describe(r *failover.Run) string {
	return fmt.Sprintf("%s %s by %s since %s", r.Plan.Kind, r.Plan.ID, text.Escape(r.Plan.Who), time.UnixMilli(r.BegunMillis).UTC().Format(time.RFC3339))
}

// Age formats the time since a heartbeat. A negative value means that there never was one.
func Age(millis int64) string {
	if millis < 0 {
		return "never"
	}
	return fmt.Sprintf("%d ms", millis)
}

func ago(millis int64) string {
	if millis < 0 {
		return Age(millis)
	}
	return Age(millis) + " ago"
}

// heartbeatMax is the age at which a heartbeat counts as missing.
const heartbeatMax = 10 * time.Second

func silent(millis int64) bool { return millis < 0 || millis >= heartbeatMax.Milliseconds() }
