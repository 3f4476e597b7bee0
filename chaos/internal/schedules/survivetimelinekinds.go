package schedules

import (
	"fmt"
	"math/rand/v2"
	"slices"
)

// This file names, validates and draws timelines.

// The values of Event.Kind, besides plainOutages. Those that are called outages are also timelines of that one event.
const (
	slowOutage         = "slow-database"
	hungOutage         = "hung-database"
	intermittentOutage = "intermittent-database"
	lossyOutage        = "lossy"
	unusedOutage       = "unused-participant"
	kafkaOutage        = "kafka"
	hungKafkaOutage    = "hung-kafka"
	busyOutage         = "busy"
	drainOutage        = "drain"
	rolledBackEvent    = "rolled-back-database"
	failoverEvent      = "failover"
	returnEvent        = "return"
	automationOffEvent = "automation-off"
	drainingStopEvent  = "draining-stop"
)

// The values of Fault.Outage that are timelines of several events. timelineOutage plays Fault.Timeline.
const (
	timelineOutage         = "timeline"
	rolledBackOutage       = "survivor-rolled-back"
	hungSurvivorOutage     = "survivor-hung"
	duringRejoinOutage     = "survivor-during-rejoin"
	withoutKafkaOutage     = "rejoin-without-kafka"
	withoutUnusedOutage    = "rejoin-without-unused"
	failoverOutage         = "failover-command"
	automationOutage       = "automation"
	drainingRestartOutage  = "draining-restart"
	drainingRestartsOutage = "draining-rolling-restart"
)

var (
	plainOutages = []string{killOutage, freezeOutage, isolationOutage, databaseOutage, linkOutage, oneWayOutage}
	grayOutages  = []string{slowOutage, intermittentOutage, lossyOutage, hungOutage}
	singleEvents = slices.Concat(grayOutages, []string{unusedOutage, kafkaOutage, hungKafkaOutage, drainOutage, busyOutage})
	eventKinds   = slices.Concat(plainOutages, singleEvents, []string{rolledBackEvent, failoverEvent, returnEvent, automationOffEvent, drainingStopEvent})
	// drawnTimelines are the named ones that DrawSurvival takes turns through.
	drawnTimelines = []string{slowOutage, rolledBackOutage, failoverOutage, intermittentOutage, duringRejoinOutage, drainingRestartsOutage, lossyOutage,
		unusedOutage, drainOutage, hungSurvivorOutage, automationOutage, hungOutage, withoutKafkaOutage, withoutUnusedOutage}
	timelineOutages = slices.Concat(drawnTimelines, []string{drainingRestartOutage, kafkaOutage, hungKafkaOutage, busyOutage, timelineOutage})
)

// events returns the fault's timeline, if it has one.
func (f Fault) events() []Event {
	here := func(kind string, at, seconds int) Event {
		return Event{Kind: kind, Region: f.Region, To: f.To, At: at, For: seconds}
	}
	there := func(kind string, at, seconds int) Event {
		return Event{Kind: kind, Region: f.To, To: f.Region, At: at, For: seconds}
	}
	switch f.Outage {
	case rolledBackOutage:
		return []Event{here(killOutage, 0, 22), there(rolledBackEvent, 20, 0)}
	case hungSurvivorOutage:
		return []Event{here(isolationOutage, 0, 30), there(hungOutage, 25, 0)}
	case duringRejoinOutage:
		return []Event{here(freezeOutage, 0, 25), there(killOutage, 30, 0)}
	case withoutKafkaOutage:
		returned := here(returnEvent, 36, 0)
		returned.Protected = true
		return []Event{here(kafkaOutage, 0, 0), there(hungKafkaOutage, 0, 0), here(isolationOutage, 15, 20), returned}
	case withoutUnusedOutage:
		return []Event{here(unusedOutage, 0, 0), here(killOutage, 0, 20), there(killOutage, 45, 0)}
	case failoverOutage:
		return []Event{here(killOutage, 0, 0), here(failoverEvent, 0, 0)}
	case automationOutage:
		return []Event{here(automationOffEvent, 0, 25), here(hungOutage, 1, 0)}
	case drainingRestartOutage:
		return []Event{here(drainingStopEvent, 0, 0)}
	case drainingRestartsOutage:
		second := there(drainingStopEvent, 6, 0)
		second.Protected = true
		return []Event{here(drainingStopEvent, 0, 5), second}
	}
	if slices.Contains(singleEvents, f.Outage) {
		return []Event{here(f.Outage, 0, 0)}
	}
	return f.Timeline
}

// hasEvent reports whether a timeline of the schedule has one of some kinds of event.
func (s Schedule) hasEvent(kinds ...string) bool {
	return slices.ContainsFunc(s.Scenarios, func(f Fault) bool {
		return slices.ContainsFunc(f.events(), func(e Event) bool { return slices.Contains(kinds, e.Kind) })
	})
}

// rollsBack reports whether the fault replaces a region's database with a standby.
func (f Fault) rollsBack(region string) bool {
	return slices.ContainsFunc(f.events(), func(e Event) bool { return e.Kind == rolledBackEvent && e.Region == region })
}

// drawTimeline returns a fault or command that ends, and a permanent fault of another region that begins during it or during the rejoin.
func drawTimeline(random *rand.Rand, region, other string) Fault {
	faults := slices.Concat(plainOutages, grayOutages)
	pick := func(kinds []string) string { return kinds[random.IntN(len(kinds))] }
	first := Event{Region: region, To: other, For: 20 + random.IntN(30),
		Kind: pick(slices.Concat(faults, []string{unusedOutage, drainOutage, failoverEvent, drainingStopEvent}))}
	// The end of one lossy event would also end the other on the links that they share.
	faults = slices.DeleteFunc(faults, func(kind string) bool { return kind == lossyOutage && first.Kind == lossyOutage })
	second := Event{Kind: pick(faults), Region: other, To: region, At: first.For - 10 + random.IntN(25)}
	return Fault{Kind: survive, Region: region, To: other, Outage: timelineOutage, Timeline: []Event{first, second}}
}

func (s Schedule) validateTimeline(f Fault) error {
	if (f.Outage == timelineOutage) != (len(f.Timeline) > 0) {
		return fmt.Errorf(`%s: "timeline" and the outage %q require each other`, f, timelineOutage)
	}
	regions := regionNames[:s.Regions]
	for _, e := range f.events() {
		needsTarget := slices.Contains([]string{linkOutage, oneWayOutage, failoverEvent, drainOutage}, e.Kind)
		switch {
		case !slices.Contains(eventKinds, e.Kind):
			return fmt.Errorf("%s: an event's kind must be one of %q", f, eventKinds)
		case !slices.Contains(regions, e.Region):
			return fmt.Errorf("%s: an event's region must be one of %q", f, regions)
		case needsTarget && (e.To == e.Region || !slices.Contains(regions, e.To)):
			return fmt.Errorf(`%s: "to" of the event %s must be another of %q`, f, e.Kind, regions)
		case e.At < 0 || e.For < 0:
			return fmt.Errorf(`%s: "at" and "for" must not be negative`, f)
		case e.Kind == rolledBackEvent && slices.Contains(regionsWith(fullDisk, s.Scenarios), e.Region):
			return fmt.Errorf("%s: a region with a standby cannot have %s", f, fullDisk)
		}
	}
	return nil
}
