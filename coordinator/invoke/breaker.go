package invoke

import (
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
)

// This file decides which calls wait for a failing destination. Its methods require the destination's lock.

// attemptsBeforeBreaker is the number of attempts that every call gets at a reachable server, however many other calls fail there.
const attemptsBeforeBreaker = 3

// book counts a call or a batch. err is the transport's error, if any.
func (d *destination) book(v *Invoker, failed bool, err error) {
	if d.unreachable++; !isUnreachable(err) {
		d.unreachable = 0
	}
	if d.fails++; !failed {
		d.fails = 0
	}
	if d.fails >= v.cfg.BreakerFails {
		d.openTill = time.Now().Add(v.cfg.BreakerPause)
	}
}

// holdsBack reports whether the breaker applies to a call. An error from one route or payload says nothing about the others.
func (d *destination) holdsBack(v *Invoker, c *engine.Call) bool {
	return d.unreachable >= v.cfg.BreakerFails || d.fails >= v.cfg.BreakerFails && c.Attempt > attemptsBeforeBreaker
}

// shed empties a queue whose server is unreachable. The calls come back by their own timers.
func (d *destination) shed(v *Invoker, queue *[]job) (deferred []job) {
	if d.unreachable >= v.cfg.BreakerFails {
		deferred, *queue = *queue, nil
	}
	return deferred
}
