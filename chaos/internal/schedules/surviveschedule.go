package schedules

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
)

// This file names, validates and draws the schedules of --survive region.

// The values of Fault.Outage. docs/reference/chaos-scenarios.md describes them.
const (
	killOutage           = "kill"
	freezeOutage         = "freeze"
	isolationOutage      = "isolation"
	databaseOutage       = "database"
	linkOutage           = "link"
	oneWayOutage         = "one-way-link"
	grpcPortOutage       = "grpc-port"
	servicePortOutage    = "participant-port"
	disksOutage          = "disks"
	oldDisksOutage       = "old-disks"
	unreplicatedOutage   = "unreplicated"
	expiredOutage        = "expired"
	expiredDisksOutage   = "expired-disks"
	successiveOutage     = "after-rejoin"
	failbackTargetOutage = "failback-target"
	failbackSourceOutage = "failback-source"
	promotionOutage      = "promotion"
	outdatedOutage       = "outdated"
	majorityOutage       = "no-majority"
	restartOutage        = "rolling-restart"
	flappingOutage       = "flapping"
	overloadOutage       = "overload"
	doubleOutage         = "two-regions"
)

var (
	// singleOutages take one region out once.
	singleOutages = []string{killOutage, freezeOutage, isolationOutage, databaseOutage, linkOutage, oneWayOutage, disksOutage, oldDisksOutage, unreplicatedOutage,
		grpcPortOutage, servicePortOutage}
	// drawnOutages are the scripted ones that DrawSurvival takes turns through.
	drawnOutages = slices.Concat([]string{promotionOutage, doubleOutage, failbackSourceOutage, outdatedOutage, failbackTargetOutage,
		majorityOutage, successiveOutage, restartOutage, flappingOutage}, expiredOutages, singleOutages)
	expiredOutages  = []string{expiredOutage, expiredDisksOutage}
	survivedOutages = slices.Concat(drawnOutages, timelineOutages, []string{overloadOutage})
	networkOutages  = []string{isolationOutage, linkOutage, oneWayOutage, servicePortOutage, promotionOutage, outdatedOutage, flappingOutage, lossyOutage}
	// requiredRegions has the outages that work with only one number of regions.
	requiredRegions = map[string]int{promotionOutage: 2, outdatedOutage: 2, doubleOutage: 3}
)

// MostFailovers returns the number of failovers that the outage may cause, if there is a limit.
func (f Fault) MostFailovers() (n int64, isLimited bool) {
	n, isLimited = map[string]int64{restartOutage: 0, overloadOutage: 0, busyOutage: 0, unusedOutage: 0, kafkaOutage: 0, hungKafkaOutage: 0, drainOutage: 0, flappingOutage: 2}[f.Outage]
	return n, isLimited
}

// Survival returns the schedule of make chaos under --survive region. One region dies, and then the other's database is slow.
func Survival(seed uint64) Schedule {
	first, second := regionNames[seed%2], regionNames[1-seed%2]
	s := OneOutage(seed, "", first, second)
	slowFor := int(judgedAfter.Seconds())
	s.Scenarios = append(s.Scenarios, Fault{Kind: survive, Region: second, To: first, Outage: timelineOutage, Seconds: 1, Timeline: []Event{
		{Kind: slowOutage, Region: second, For: slowFor},
		{Kind: returnEvent, Region: second, At: slowFor, For: 1}, // It saves the wait after a relapse.
	}})
	return s
}

// OneOutage returns a schedule on two regions, with the settings that its outage requires.
func OneOutage(seed uint64, outage, region, to string) Schedule {
	s := Schedule{Workload: paymentsWorkload, Seed: seed, Regions: 2, AllRequests: true,
		Scenarios: []Fault{{Kind: survive, Region: region, To: to, Outage: outage}}}
	if outage == outdatedOutage {
		s.ArbiterBudgetMib = 1
	}
	if slices.Contains(expiredOutages, outage) {
		s.KeepFinished = "30s"
	}
	return s
}

// DrawSurvival returns a seed's schedule: on two regions if the seed is even, and otherwise on three.
// It has a scripted outage, a named timeline and a random timeline. Consecutive seeds take turns through the first two.
// Most schedules also have standing faults.
func DrawSurvival(seed uint64) Schedule {
	s := drawSurvival(seed, func(Fault) bool { return false })
	s.Standing = s.drawStanding()
	return s
}

// DrawStanding is DrawSurvival with every standing fault. It leaves out the scenarios that a dead participant rules out.
func DrawStanding(seed uint64) Schedule {
	s := drawSurvival(seed, Fault.needsPlannedMove)
	s.Standing = slices.Clone(standingFaults)
	return s
}

func drawSurvival(seed uint64, isRuledOut func(Fault) bool) Schedule {
	// scriptedFor lets the oracle judge a scripted outage while it lasts.
	const scriptedFor = 45
	random, regions := rand.New(rand.NewPCG(seed, 0)), 2+int(seed%2)
	choices := slices.DeleteFunc(slices.Clone(drawnOutages), func(outage string) bool { return !worksWith(outage, regions) })
	inTurn := func(outages []string) string { // The offset keeps neighbouring seeds from drawing the same outage.
		outages = slices.DeleteFunc(slices.Clone(outages), func(outage string) bool { return isRuledOut(Fault{Outage: outage}) })
		return outages[(seed/2+seed%2*uint64(len(outages)/2))%uint64(len(outages))]
	}
	order := random.Perm(regions)
	first, second := regionNames[order[0]], regionNames[order[1]]
	s := OneOutage(seed, inTurn(choices), first, second)
	s.Regions = regions
	if slices.Contains(singleOutages, s.Scenarios[0].Outage) {
		s.Scenarios[0].Seconds = scriptedFor
	}
	named := inTurn(drawnTimelines)
	// A region without its cover cannot replace a survivor that has lost data. No region could serve, or rejoin, afterwards.
	if endsCoversEarly := s.ArbiterBudgetMib > 0 || s.KeepFinished != ""; endsCoversEarly && named == rolledBackOutage {
		named = hungSurvivorOutage
	}
	s.Scenarios = append(s.Scenarios, Fault{Kind: survive, Region: second, To: first, Outage: named})
	timeline := drawTimeline(random, first, second)
	for isRuledOut(timeline) {
		timeline = drawTimeline(random, first, second)
	}
	s.Scenarios = append(s.Scenarios, timeline)
	return s
}

func worksWith(outage string, regions int) bool {
	return cmp.Or(requiredRegions[outage], regions) == regions
}

// Survives reports whether the coordinators run with --survive region.
func (s Schedule) Survives() bool { return s.has(survive) }

func (s Schedule) needsParticipantLinks() bool {
	return s.RoundTripMillis > 0 || s.hasEvent(networkOutages...) || slices.ContainsFunc(s.Scenarios, func(f Fault) bool { return slices.Contains(networkOutages, f.Outage) })
}

func (s Schedule) isOneKill() bool {
	return len(s.Scenarios) == 1 && cmp.Or(s.Scenarios[0].Outage, killOutage) == killOutage
}

func (s Schedule) validateSurvival() error {
	const settings = `"rate", "round_trip_ms", "client_wait_s", "waiting_sagas" and "arbiter_budget_mib"`
	switch {
	case min(s.Rate, s.RoundTripMillis, s.ClientWaitSeconds, s.WaitingSagas, s.ArbiterBudgetMib) < 0:
		return fmt.Errorf("%s must not be negative", settings)
	case !s.Survives():
		return need(max(s.Rate, s.RoundTripMillis, s.ClientWaitSeconds, s.WaitingSagas, s.ArbiterBudgetMib) == 0, "%s require %s", settings, survive)
	case !s.AllRequests:
		return fmt.Errorf(`%s requires "all_requests"`, survive)
	case s.WaitingSagas > 0 && (s.Rate == 0 || !s.isOneKill()):
		return fmt.Errorf(`"waiting_sagas" requires "rate", and the outage %q as the only scenario`, killOutage)
	}
	for _, f := range s.Scenarios {
		switch {
		case f.isRoutine():
		case f.Kind != survive || len(f.During) > 0:
			return fmt.Errorf("%s: %s cannot be combined with other faults than routine work", f, survive)
		case f.Outage != "" && !slices.Contains(survivedOutages, f.Outage):
			return fmt.Errorf(`%s: "outage" must be one of %q`, f, survivedOutages)
		case !worksWith(f.Outage, s.Regions):
			return fmt.Errorf("%s: it requires %d regions", f, requiredRegions[f.Outage])
		case f.Outage == outdatedOutage && s.ArbiterBudgetMib == 0:
			return fmt.Errorf(`%s: it requires "arbiter_budget_mib", such as 1`, f)
		case f.Outage == promotionOutage && s.ArbiterBudgetMib > 0:
			return fmt.Errorf(`%s: omit "arbiter_budget_mib", because a trimmed region is not promoted`, f)
		case slices.Contains(expiredOutages, f.Outage) && s.KeepFinished == "":
			return fmt.Errorf(`%s: it requires "keep_finished"`, f)
		case f.Outage == overloadOutage && s.Rate == 0:
			return fmt.Errorf(`%s: it requires "rate"`, f)
		}
		if err := s.validateTimeline(f); err != nil {
			return err
		}
	}
	return nil
}
