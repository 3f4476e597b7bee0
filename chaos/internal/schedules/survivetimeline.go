package schedules

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
)

// This file plays a timeline of faults and commands. It expects no particular reaction, and leaves the judgement to the oracle.

// Event is a fault or a command in a timeline.
type Event struct {
	Kind   string `json:"kind"`
	Region string `json:"region"`
	// To is the other end of a link, or the region that takes the slots.
	To string `json:"to,omitempty"`
	// At is its start in seconds. An event that takes time to start or end delays all later ones.
	At int `json:"at,omitempty"`
	// For is its duration in seconds. Without it, the event lasts until the service has been judged.
	For int `json:"for,omitempty"`
	// Protected delays it until the deployment is protected.
	Protected bool `json:"protected,omitempty"`
}

// judgedAfter is the default time for which a timeline's last state lasts. It covers the oracle's longest bound for one event,
// the slack, 20 requests of each route, and their limit.
const judgedAfter = 75 * time.Second

// change is the start or the end of an event.
type change struct {
	at, event int
	isEnd     bool
}

func changesOf(events []Event) (changes []change) {
	for i, e := range events {
		changes = append(changes, change{at: e.At, event: i})
		if e.For > 0 {
			changes = append(changes, change{at: e.At + e.For, event: i, isEnd: true})
		}
	}
	slices.SortStableFunc(changes, func(a, b change) int { return cmp.Compare(a.at, b.at) })
	return changes
}

// timeline is one in progress.
type timeline struct {
	*unattended
	events []Event
	// heals ends the events that last, by their index.
	heals map[int]func() error
	// changed is when the latest event began, or had ended.
	changed time.Time
}

func (u *unattended) playTimeline(ctx context.Context) error {
	t := timeline{unattended: u, events: u.events(), heals: map[int]func() error{}}
	if err := u.prepareFailovers(ctx, t.events); err != nil {
		return err
	}
	previous := 0
	for _, c := range changesOf(t.events) {
		if err := bench.Sleep(ctx, time.Duration(c.at-previous)*time.Second); err != nil {
			return err
		}
		if err := t.apply(ctx, c); err != nil {
			return err
		}
		previous = c.at
	}
	last := bench.Sleep
	if u.stopsOnlyKafka() {
		last = u.lastWithoutKafka
	}
	if err := last(ctx, cmp.Or(time.Duration(u.Seconds)*time.Second, judgedAfter)); err != nil {
		return err
	}
	if u.Rate > 0 && u.Outage != busyOutage {
		if err := u.measureResumption(ctx, t.changed); err != nil {
			return err
		}
	}
	if err := t.compareWhileOut(ctx); err != nil {
		return err
	}
	return u.rejoin(ctx, together(slices.Collect(maps.Values(t.heals))...))
}

func (t *timeline) apply(ctx context.Context, c change) error {
	e := t.events[c.event]
	if c.isEnd {
		err := t.heals[c.event]()
		delete(t.heals, c.event)
		t.changed = time.Now()
		t.say("%s %s has ended", e.Kind, e.Region)
		return err
	}
	if e.Protected {
		if err := t.awaitProtected(ctx); err != nil {
			return err
		}
	}
	o, err := t.planEvent(ctx, e, len(t.heals) == 0)
	if err != nil {
		return err
	}
	o = t.recorded(e.Kind+" "+e.Region, o, describe(e.Kind, e.Region, e.To)...)
	t.meter.watchWaits(e.Kind == drainOutage || e.Kind == drainingStopEvent)
	t.heals[c.event], t.changed = o.heal, time.Now()
	t.effect("%s %s began at %.0f s", e.Kind, e.Region, t.service.now().Seconds())
	return o.fail()
}

// compareWhileOut checks the money in a region without a fault, if an event lasts and another region is failed over.
func (t *timeline) compareWhileOut(ctx context.Context) error {
	s, err := t.readArbiter(ctx)
	if err != nil {
		return err
	}
	regions := regionNames[:t.Regions]
	hasFault := map[string]bool{}
	for i := range t.heals {
		hasFault[t.events[i].Region] = true
	}
	isFaultyAndCurrent := func(region string) bool { return hasFault[region] && s.IsCurrent(region) }
	isFailedOver := slices.ContainsFunc(regions, s.IsOut) && !slices.ContainsFunc(regions, isFaultyAndCurrent) && s.ServesAllSlots()
	if len(t.heals) == 0 || !isFailedOver {
		return nil
	}
	t.out, t.survivor = regions[slices.IndexFunc(regions, s.IsOut)], regions[slices.IndexFunc(regions, s.IsCurrent)]
	t.effect("%s was out, because %s", t.out, s.Regions[t.out].Why)
	if err := t.pauseAndCompare(ctx); err != nil {
		return err
	}
	t.startLoad(ctx)
	return nil
}
