package schedules

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/check"
	"github.com/lockstep-tx/lockstep/chaos/internal/oracle"
)

// This file describes a survive scenario to the oracle, and records its verdict.

// Keys of Outcome.Counts. A scenario that the oracle has seen has exactly one of them.
const (
	Judged       = "judged"
	Inconclusive = "inconclusive"
	Excepted     = "excepted"
)

const (
	isServed = "requests are served while some region could serve them"
	// slack and timelyLimit are generous, because the suite judges what happens and not how fast.
	// The limit lets a client's attempts time out in two failed regions.
	slack       = 10 * time.Second
	timelyLimit = 10 * time.Second
	// rejoinBound is the time that an outdated region gets to become current.
	rejoinBound = 3 * time.Minute
	// defaultBudget is longer than any scenario. The load does not reach the arbiter's default budget in that time.
	defaultBudget = time.Hour
)

// describe returns an outage or routine work as the oracle sees it.
func describe(kind, region, to string) []oracle.Fault {
	f := oracle.Fault{Kind: oracle.Broken, Region: region}
	switch cmp.Or(kind, killOutage) {
	case killOutage, unreplicatedOutage, expiredOutage, freezeOutage, isolationOutage, drainingStopEvent:
		f.Kind = oracle.Down
	case doubleOutage:
		return slices.Concat(describe(killOutage, region, ""), describe(killOutage, to, ""))
	case disksOutage, oldDisksOutage, expiredDisksOutage:
		f.Kind = oracle.LostDisks
	case rolledBackEvent:
		return []oracle.Fault{f, {Kind: oracle.LostDisks, Region: region}}
	case linkOutage, oneWayOutage, grpcPortOutage, servicePortOutage:
		f.Kind, f.To = oracle.Link, to
	case slowOutage:
		f.Share = 1
	case intermittentOutage:
		f.Share = hungFor.Seconds() / (hungFor + workingFor).Seconds()
	case lossyOutage:
		f.Share = packetLoss
	case restartCoordinator:
		f.Kind = oracle.Stopped
	case returnEvent:
		return nil
	case unusedOutage, wrongClock, kafkaOutage, hungKafkaOutage:
		f.Kind = oracle.Harmless
	case failoverEvent, drainOutage:
		f.Kind = oracle.Moved
	case majorityOutage:
		f = oracle.Fault{Kind: oracle.NoMajority}
	case busyOutage:
		f = oracle.Fault{Kind: oracle.Overload}
	case automationOffEvent:
		f = oracle.Fault{Kind: oracle.NoAutomation}
	}
	return []oracle.Fault{f}
}

// judgeService adds the oracle's verdict to the outcome. The scenario continues after a violation, so that its money is still checked.
func (p *player) judgeService(starvation string, cpu cpuHistory) {
	faults, requests := p.service.read()
	s := oracle.Schedule{Regions: regionNames[:p.Regions], Faults: faults, Budget: cmp.Or(p.keepFinished, defaultBudget), Rejoin: rejoinBound, Slack: slack}
	if p.ArbiterBudgetMib > 0 { // Any outage may exhaust it.
		s.Budget = 0
	}
	end := p.service.now()
	verdict := s.Judge(requests, end, timelyLimit)
	unstarved := cpu.withoutStarved(requests)
	isOnlyStarved := len(verdict.Violations) > 0 && len(s.Judge(unstarved, end, timelyLimit).Violations) == 0
	if n, most := p.counted(Failovers), s.MostMoves(); n > int64(most) { // A saturated machine excuses no failover.
		verdict.Violations = append(verdict.Violations, fmt.Sprintf("%d failovers, although the faults allow at most %d", n, most))
	} else if isOnlyStarved {
		starvation = cmp.Or(starvation, fmt.Sprintf("the machine had no idle CPU during the whole wait of %d late requests", len(requests)-len(unstarved)))
	}
	p.effect("the oracle judged %d periods, %d of them under a fault; %d had too few requests; excepted: %v",
		verdict.Judged, verdict.UnderFault, verdict.Inconclusive, verdict.Excepted)
	p.count(p.outcome.addVerdict(verdict, faults, starvation))
}

// addVerdict returns Judged, Inconclusive or Excepted.
func (o *Outcome) addVerdict(verdict oracle.Verdict, faults []oracle.Fault, starvation string) string {
	violations := strings.Join(verdict.Violations, "; ")
	switch {
	case starvation != "" && violations != "":
		o.Unproven = starvation + "; " + violations
		return Inconclusive
	case starvation != "":
		o.Effects = append(o.Effects, starvation)
		return Inconclusive
	case violations != "":
		o.Checks = append(o.Checks, check.Broken(isServed, errors.New(violations+"; the faults were "+listFaults(faults))))
		return Judged
	case len(verdict.Excepted) > 0:
		return Excepted
	case verdict.UnderFault == 0:
		return Inconclusive
	}
	return Judged
}

func listFaults(faults []oracle.Fault) string {
	var all []string
	for _, f := range faults {
		text := fmt.Sprintf("%s %s from %v", f.Kind, f.Region, f.From.Round(time.Second))
		if f.Until != oracle.Forever {
			text += fmt.Sprintf(" to %v", f.Until.Round(time.Second))
		}
		all = append(all, text)
	}
	return strings.Join(all, ", ")
}
