package replica

import (
	"context"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/clock"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/region/delay"
	"github.com/lockstep-tx/lockstep/region/eventlog"
)

// This file lets a steady stream of another region's events share the journal's transactions.
//
// The events are fetched as early as ever, and only wait in this region's memory. Their offset is saved with them, so a crash
// here loses none. A failover first lets them reach the journal; see awaitGathered.

const (
	// gatherEvery is a period of the wall clock, so that all partitions and coordinators write at the same time.
	gatherEvery = 250 * time.Millisecond
	// gatherEvents is far below the number that a lane may hold.
	gatherEvents = laneEvents / 4
	// gatheredWrite is how long the gathered events usually take to be written.
	gatheredWrite = 50 * time.Millisecond
)

// gather takes a chunk's messages without applying them, and reports false if they should not wait.
func (p *puller) gather(c *eventlog.Chunk) bool {
	now := time.Now()
	events := 0
	for i := range c.Messages {
		if c.Messages[i].Event != nil {
			events++
		}
	}
	p.o.traffic.Count(now, events)
	if p.gatherUntil.IsZero() {
		p.gatherUntil = now.Add(clock.UntilTick(gatherEvery))
	}
	if events+p.held == 0 || events+p.held > gatherEvents || !now.Before(p.gatherUntil) || !p.o.traffic.IsSteady(now) || slices.ContainsFunc(c.Messages, isUrgent) {
		return false
	}
	p.take(c.Messages)
	return true
}

// isUrgent reports whether a message is anything but a heartbeat, a decision or a finish. A handover waits for the others.
func isUrgent(m eventlog.Message) bool {
	return m.Beat == nil && (m.Event == nil || m.Event.Kind != record.KindDecision && m.Event.Kind != record.KindFinish)
}

// awaitGathered gives the region's coordinators time to write what they have gathered. There is none if the origin has been silent.
// Safety does not depend on it: an event that comes later is a divergence, like one that was still in flight.
func (o *origin) awaitGathered(ctx context.Context) {
	if o.traffic.IsSteady(time.Now()) {
		delay.Wait(ctx, clock.UntilTick(gatherEvery)+gatheredWrite)
	}
}
