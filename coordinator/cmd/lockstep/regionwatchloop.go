package main

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/control"
	"github.com/lockstep-tx/lockstep/region/delay"
	"github.com/lockstep-tx/lockstep/region/failover"
)

// watchRetryPause is the longest pause after a failed or refused step.
const watchRetryPause = 5 * time.Second

// continuousWatch is region watch --continuous. It keeps only timers, so a restarted watcher continues the work.
type continuousWatch struct {
	*regionWatchCmd
	e   *env
	o   *opened
	out linePrinter

	unreachable, failing, healthy stopwatch
	said                          string
}

// stopwatch measures how long a condition has held.
type stopwatch struct{ since time.Time }

func (s *stopwatch) observe(holds bool) time.Duration {
	if !holds {
		*s = stopwatch{}
		return 0
	}
	if s.since.IsZero() {
		s.since = time.Now()
	}
	return time.Since(s.since)
}

// say reports whether the text differs from the last, and prints it only then.
func (w *continuousWatch) say(text string) bool {
	if text == w.said {
		return false
	}
	w.said = text
	w.out.line(text)
	return true
}

func (w *continuousWatch) watch() error {
	for w.out.err == nil {
		pause := w.Every
		if err := w.round(); w.Once || control.CodeOf(err) == control.Forbidden {
			return cmp.Or(err, w.out.err)
		} else if err != nil && w.e.ctx.Err() == nil {
			pause = max(pause, min(w.DeadFor, watchRetryPause))
			if advice, ok := errors.AsType[*failure](err); w.say("still watching: "+err.Error()) && ok {
				next(w.e.out, advice.next)
			}
		}
		if err := delay.Sleep(w.e.ctx, pause); err != nil {
			return err
		}
	}
	return w.out.err
}

func (w *continuousWatch) round() (err error) {
	h, failing := w.o.Monitor().Health(w.e.ctx, w.From), ""
	if !h.Unreachable {
		failing, err = w.o.Monitor().CannotCommit(w.e.ctx, w.From)
	}
	isDead, why := h.Dead(w.unreachable.observe(h.Unreachable), w.DeadFor)
	failingFor, healthyFor := w.failing.observe(failing != ""), w.healthy.observe(!h.Unreachable && failing == "" && err == nil)
	switch {
	case err != nil:
		return err
	case isDead:
		return w.failed(w.silence())
	case failing != "" && failingFor >= w.DeadFor:
		return w.failed(fmt.Sprintf("unable to commit for %v, because its %s is down", w.DeadFor, failing))
	case failing != "":
		return w.suspected(fmt.Sprintf("%s cannot commit, because its %s is down", w.From, failing))
	case h.Unreachable:
		return w.suspected(w.From + " is not considered failed: " + why)
	}
	w.say(w.From + " lives: it answers here, and can commit")
	if !w.Recover || healthyFor < w.DeadFor {
		return nil
	}
	w.healthy = stopwatch{} // The next check, which reads the whole status, waits as long again.
	if waiting, err := w.failedOver(w.e, w.o); err != nil || !waiting {
		return err
	}
	return w.recoverReturned(w.e, w.o)
}

func (w *continuousWatch) suspected(why string) error {
	if w.Once {
		return &failure{errors.New(why), "lockstep region status " + w.here()}
	}
	w.say(why)
	return nil
}

// failed takes the next step of the region's failover.
func (w *continuousWatch) failed(cause string) error {
	ctx, verdict := w.e.ctx, w.From+" has failed: it was "+cause
	ownsSlots, unfinished, err := w.o.Monitor().FailoverLeft(ctx, w.From, w.To)
	switch {
	case err != nil:
		return err
	case !ownsSlots && unfinished == "":
		w.say(w.From + " is down, and owns no slots")
		return nil
	case !w.Auto:
		if w.say(verdict) {
			next(w.e.out, w.byHand())
		}
		return nil
	case unfinished != "":
		return w.resume(unfinished)
	}
	if err := w.failOver(w.e, w.o, cause); err != nil {
		return fmt.Errorf("%s: %w", verdict, err)
	}
	w.say(verdict + "; " + w.To + " has its slots")
	return nil
}

func (w *continuousWatch) resume(id string) error {
	if err := w.o.Monitor().RequireAttended(w.e.ctx); err != nil {
		return err
	}
	op, err := w.o.Moves().ChangeStatus(w.e.ctx, actor(""), control.StatusChange{ID: id, To: failover.Running})
	if err != nil {
		return err
	}
	return w.failover().moves().finish(w.e, w.o, op)
}
