package schedules

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// The kinds of Fault, besides partition and kill. docs/reference/chaos-scenarios.md describes them.
const (
	oneWay       = "one-way-partition"
	noArbiter    = "arbiter-partition"
	killService  = "kill-service"
	killDatabase = "kill-database"
	slowDatabase = "slow-database"
	fullDisk     = "full-disk"
	kafkaLeader  = "kafka-leader"
	handover     = "handover"
	regionLoss   = "region-loss"
	survive      = "survive"
	drift        = "drift"
	standbyLoss  = "standby-loss"
	deadHost     = "dead-host"
	stuckSession = "stuck-session"

	failingAccount = "failing-account"

	restoredDatabase = "restored-database"
	emptyDatabase    = "empty-database"
	emptyDirectory   = "empty-directory"
	diskLoss         = "disk-loss"
	secondFailover   = "second-failover"
	reversedFailover = "reversed-failover"
	emptyStores      = "empty-stores"
	forkedRegion     = "forked-region"

	promotedStandby      = "promoted-standby"
	promotedLate         = "promoted-late-standby"
	promotedCutOff       = "promoted-cut-off-standby"
	promotedAsynchronous = "promoted-async-standby"

	wrongDatabase        = "wrong-database"
	duplicateCoordinator = "duplicate-coordinator"
	addedPartitions      = "added-partitions"
	readOnlyDatabase     = "read-only-database"
	lockedDatabase       = "locked-database"
)

var (
	regionNames = []string{"east", "west", "north"}
	// degradations leave all of Lockstep's processes working, so a further fault can still show its effect.
	degradations = []string{partition, oneWay, noArbiter, slowDatabase, kafkaLeader}
	outages      = []string{kill, killService, killDatabase, fullDisk}
	operations   = []string{handover, regionLoss}
	promotions   = []string{promotedStandby, promotedLate, promotedCutOff, promotedAsynchronous}
	// unusableStores last until the suite, as the operator, ends them. Only besideStores can overlap them.
	unusableStores = slices.Concat(promotions, []string{
		restoredDatabase, emptyDatabase, wrongDatabase, readOnlyDatabase, lockedDatabase, emptyDirectory, emptyStores, outdatedStores, duplicateCoordinator})
	besideStores = []string{partition, oneWay, noArbiter, killService}
	// scripted faults judge single requests or follow a fixed order, so they overlap no other fault.
	scripted   = []string{failingAccount, standbyLoss, deadHost, stuckSession, addedPartitions, diskLoss, secondFailover, reversedFailover, forkedRegion}
	disasters  = slices.Concat(unusableStores, scripted)
	withTarget = []string{partition, oneWay, handover, regionLoss, diskLoss, secondFailover, reversedFailover, wrongDatabase, survive}
)

// The indexes of regionNames.
const (
	east = iota
	west
	north
)

const paymentsWorkload = "payments"

// Schedule is a sequence of scenarios on one deployment. Each scenario is one fault with those that it contains, and ends with all checks.
type Schedule struct {
	// Workload distinguishes the file from a schedule of the wallet.
	Workload  string  `json:"workload"`
	Seed      uint64  `json:"seed"`
	Regions   int     `json:"regions"`
	Scenarios []Fault `json:"scenarios"`
	// MaxUnreplicatedAge is the coordinators' --max-unreplicated-age, such as 5s.
	MaxUnreplicatedAge string `json:"max_unreplicated_age,omitempty"`
	// KeepFinished is the coordinators' --keep-finished.
	KeepFinished string `json:"keep_finished,omitempty"`
	// AllRequests adds top-ups, reversals and payouts to the load, and lets some first attempts time out.
	AllRequests bool `json:"all_requests,omitempty"`
	// ArbiterBudgetMib is the coordinators' --arbiter-budget-mib.
	ArbiterBudgetMib int `json:"arbiter_budget_mib,omitempty"`
	// Rate replaces the clients with an open load of so many requests a second.
	Rate int `json:"rate,omitempty"`
	// RoundTripMillis delays the traffic between any two sites.
	RoundTripMillis int `json:"round_trip_ms,omitempty"`
	// ClientWaitSeconds is how long the clients ask the payment service to wait for a decision. It defaults to defaultClientWait.
	ClientWaitSeconds int `json:"client_wait_s,omitempty"`
	// WaitingSagas is the number of sagas that wait in the slots of the killed region until the end.
	WaitingSagas int `json:"waiting_sagas,omitempty"`
	// Standing has those of standingFaults that last from the start of the deployment to its end.
	Standing []string `json:"standing,omitempty"`
	// Brief leaves the handover, the payment service and most requests out of a schedule on Setup.Wallets.
	Brief bool `json:"-"`
}

// Fault is a failure or an operator's action in one region.
type Fault struct {
	Kind   string `json:"kind"`
	Region string `json:"region"`
	// To is the other side of a partition, or the region that takes the slots.
	To string `json:"to,omitempty"`
	// During are injected and healed in turn while this fault lasts. In a region loss they hit the recovery.
	During []Fault `json:"during,omitempty"`
	// Step is the number of progress lines of a handover or recovery to skip before During starts.
	Step int `json:"step,omitempty"`
	// Seconds is the least duration of a fault that the suite heals. In a timeline, it is how long the last state lasts.
	Seconds int `json:"seconds,omitempty"`
	// Allow fails over with --at-risk allow instead of block.
	Allow bool `json:"allow,omitempty"`
	// Retried makes requests succeed at their second attempt before a region loss, and repeats them after the failover.
	Retried bool `json:"retried,omitempty"`
	// Restored brings a lost region back with a backup of its service's database.
	Restored bool `json:"restored,omitempty"`
	// Aborted adds a payment to a disk loss that is acknowledged, and that the operator then aborts as in doubt.
	Aborted bool `json:"aborted,omitempty"`
	// Partitioned promotes a synchronous standby while its region is cut off from the others.
	Partitioned bool `json:"partitioned,omitempty"`
	// Unreplicated makes the promotion of an asynchronous standby lose a payment that no other region has.
	Unreplicated bool `json:"unreplicated,omitempty"`
	// Drift alters rows during a partition, or before a region loss in the region that takes the slots.
	Drift bool `json:"drift,omitempty"`
	// Outage replaces the kill of a survive scenario with one of survivedOutages.
	Outage string `json:"outage,omitempty"`
	// Timeline has the events of the outage "timeline".
	Timeline []Event `json:"timeline,omitempty"`
	// EveryColumn makes drift try all alterations of each table instead of one.
	EveryColumn bool `json:"every_column,omitempty"`
	// atRisk is the runbook's value of --at-risk, with any flags that it needs.
	atRisk string
}

func (f Fault) String() string {
	text := f.Kind + " " + f.Region
	if f.To != "" {
		text += " to " + f.To
	}
	for _, option := range []struct {
		set  bool
		name string
	}{{f.Retried, "retried"}, {f.Restored, "restored"}, {f.Aborted, "aborted"}, {f.Partitioned, "partitioned"}, {f.Unreplicated, "unreplicated"}, {f.Outage != "", f.Outage}} {
		if option.set {
			text += ", " + option.name
		}
	}
	for _, e := range f.Timeline {
		text += ", " + e.Kind + " " + e.Region
	}
	var during []string
	for _, inner := range f.During {
		during = append(during, inner.String())
	}
	if len(during) > 0 {
		text += " (meanwhile " + strings.Join(during, ", then ") + ")"
	}
	return text
}

// PullRequest returns the schedule of make chaos. Drift follows the handover, which fills further tables.
func PullRequest(seed uint64, everyColumn bool) Schedule {
	return Schedule{Workload: paymentsWorkload, Seed: seed, Regions: 2, Scenarios: []Fault{
		{Kind: handover, Region: "east", To: "west"},
		{Kind: drift, Region: regionNames[seed%2], EveryColumn: everyColumn},
		{Kind: partition, Region: "east", To: "west", Drift: true},
		{Kind: kill, Region: "east", During: []Fault{{Kind: killService, Region: "west"}}},
		{Kind: regionLoss, Region: "east", To: "west", Drift: true},
	}}
}

func (s Schedule) has(kind string) bool { return len(regionsWith(kind, s.Scenarios)) > 0 }

// regionsWith returns the regions that have a fault of a kind.
func regionsWith(kind string, faults []Fault) (names []string) {
	for _, f := range faults {
		if f.Kind == kind {
			names = append(names, f.Region)
		}
		names = append(names, regionsWith(kind, f.During)...)
	}
	return names
}

func (s Schedule) validate() error {
	if s.Workload != paymentsWorkload || s.Regions < 2 || s.Regions > len(regionNames) || len(s.Scenarios) == 0 {
		return errors.New(`a schedule needs the workload "payments", 2 or 3 regions and at least one scenario`)
	}
	for name, value := range map[string]string{"max_unreplicated_age": s.MaxUnreplicatedAge, "keep_finished": s.KeepFinished} {
		if d, err := time.ParseDuration(cmp.Or(value, "1s")); err != nil || d <= 0 {
			return fmt.Errorf("%s: %q is not a positive duration", name, value)
		}
	}
	for _, f := range (Fault{During: s.Scenarios}).withInner() {
		if (f.Kind == switchover || slices.Contains(promotions, f.Kind)) && slices.Contains(regionsWith(fullDisk, s.Scenarios), f.Region) {
			return fmt.Errorf("%s: a region with a standby cannot have %s", f, fullDisk)
		}
	}
	if err := cmp.Or(s.validateSurvival(), s.validateStanding()); err != nil {
		return err
	}
	return validateFaults(s.Scenarios, regionNames[:s.Regions], slices.Concat(degradations, outages, routineWork, operations, disasters, []string{drift, survive}))
}

func validateFaults(faults []Fault, regions, kinds []string) error {
	for _, f := range faults {
		switch {
		case !slices.Contains(kinds, f.Kind):
			return fmt.Errorf("%s: the kind must be one of %q here", f, kinds)
		case !slices.Contains(regions, f.Region):
			return fmt.Errorf("%s: the region must be one of %q", f, regions)
		case slices.Contains(withTarget, f.Kind) && (f.To == f.Region || !slices.Contains(regions, f.To)):
			return fmt.Errorf(`%s: "to" must be another of %q`, f, regions)
		case f.Drift && f.Kind != partition && f.Kind != regionLoss:
			return fmt.Errorf(`%s: "drift" requires a partition or a region loss`, f)
		case f.Step < 0 || f.Seconds < 0:
			return fmt.Errorf(`%s: "step" and "seconds" must not be negative`, f)
		case (f.Kind == drift || slices.Contains(scripted, f.Kind)) && len(f.During) > 0:
			return fmt.Errorf("%s: %s cannot contain other faults", f, f.Kind)
		case f.Restored && f.Kind != regionLoss:
			return fmt.Errorf(`%s: "restored" requires a region loss`, f)
		case f.Partitioned && (f.Kind != promotedStandby || len(f.During) > 0):
			return fmt.Errorf(`%s: "partitioned" requires a %s without "during"`, f, promotedStandby)
		case f.Unreplicated && (f.Kind != promotedAsynchronous || len(f.During) > 0):
			return fmt.Errorf(`%s: "unreplicated" requires a %s without "during"`, f, promotedAsynchronous)
		case len(f.Timeline) > 0 && f.Kind != survive:
			return fmt.Errorf(`%s: "timeline" requires %s`, f, survive)
		case f.Outage != "" && f.Kind != survive:
			return fmt.Errorf(`%s: "outage" requires %s`, f, survive)
		case f.Aborted && f.Kind != diskLoss:
			return fmt.Errorf(`%s: "aborted" requires a disk loss`, f)
		case f.Kind == secondFailover && len(regions) < 3:
			return fmt.Errorf("%s: it requires three regions", f)
		case f.Retried && f.Kind != regionLoss:
			return fmt.Errorf(`%s: "retried" requires a region loss`, f)
		}
		if err := validateFaults(f.During, regions, kindsDuring(f.Kind, kinds)); err != nil {
			return err
		}
	}
	return nil
}

// kindsDuring returns those of kinds that may overlap a fault. It omits the kinds whose healing could end that fault early.
func kindsDuring(outer string, kinds []string) []string {
	cutsRegions := func(kind string) bool { return kind == partition || kind == oneWay }
	return slices.DeleteFunc(slices.Clone(kinds), func(kind string) bool {
		if slices.Contains(unusableStores, outer) {
			return !slices.Contains(besideStores, kind)
		}
		return kind == outer || kind == drift || slices.Contains(disasters, kind) || slices.Contains(operations, kind) || cutsRegions(kind) && cutsRegions(outer)
	})
}

// ScheduleFile returns path, or the schedule in it if it is a directory.
func ScheduleFile(path string) string {
	if info, err := os.Stat(path); err == nil && info.IsDir() {
		return filepath.Join(path, "schedule.json")
	}
	return path
}

// IsSchedule reports whether path has a schedule that names its workload. Those of the wallet do not.
func IsSchedule(path string) bool {
	var s struct{ Workload string }
	raw, err := os.ReadFile(ScheduleFile(path))
	return err == nil && json.Unmarshal(raw, &s) == nil && s.Workload != ""
}

// LoadSchedule reads and validates a schedule.
func LoadSchedule(path string) (s Schedule, _ error) {
	raw, err := os.ReadFile(ScheduleFile(path))
	if err != nil {
		return s, err
	}
	decoder := json.NewDecoder(bytes.NewReader(raw))
	decoder.DisallowUnknownFields()
	if err = decoder.Decode(&s); err == nil {
		err = s.validate()
	}
	if err != nil {
		return s, fmt.Errorf("%s: %w", path, err)
	}
	return s, nil
}

// Save writes the schedule into a directory, which it creates.
func (s Schedule) Save(dir string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	return writeJSON(ScheduleFile(dir), s)
}

func writeJSON(path string, value any) error {
	raw, err := json.MarshalIndent(value, "", "  ")
	if err != nil {
		return err
	}
	return os.WriteFile(path, append(raw, '\n'), 0o644)
}
