package scenario

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/history"
	"github.com/lockstep-tx/lockstep/chaos/internal/requests"
	"github.com/lockstep-tx/lockstep/chaos/proc"
	"github.com/lockstep-tx/lockstep/chaos/workload"
	"github.com/lockstep-tx/lockstep/region/delay"
)

// This file runs each request of a topology alone, and the invariants after it. A violation then has exactly one request as its cause.

// rehearsalLimit bounds the decision of one request, and then its end.
const rehearsalLimit = 20 * time.Second

// errRehearsalFailed ends a scenario whose violation is in running.application.
var errRehearsalFailed = errors.New("a request has failed before the load")

// mistakeError is a mistake in the topology file.
type mistakeError struct{ error }

// rehearse opens the requests' accounts, checks that the invariants can hold, and rehearses the requests.
func (r *running) rehearse(ctx context.Context) (err error) {
	if r.requests, err = workload.OpenRequests(ctx, r.d); err != nil {
		return mistakeError{err}
	}
	r.application.Requests = r.requests.Names()
	if err := r.checkInitialState(ctx); err != nil || r.requests == nil {
		return err
	}
	err = r.requests.Rehearse(ctx, r.log, workload.Rehearsal{Seed: r.o.Seed, Limit: r.scaled(rehearsalLimit),
		Decided: func(op *history.Op, hasEnded func() (bool, error)) error {
			if err := r.awaitEnd(ctx, op, hasEnded); err != nil {
				return err
			}
			return r.checkInvariantsAfter(ctx, op)
		}})
	if errors.Is(err, requests.ErrNeverCommitted) {
		return mistakeError{fmt.Errorf("%w; correct its payloads, or name the request that it needs in after or from", err)}
	}
	return err
}

func (r *running) checkInitialState(ctx context.Context) error {
	for _, m := range r.d.Members() {
		for _, reading := range r.lastingReadings(ctx, m) {
			if reading.Error != "" {
				return mistakeError{errors.New(reading.Failure())}
			}
			if reading.Count > 0 {
				return mistakeError{fmt.Errorf("%s before any transaction; it must allow for accounts that were opened with %d minor units, and for the migration's rows",
					reading.Describe(reading.First[0]), proc.Deposit)}
			}
		}
	}
	return nil
}

func (r *running) awaitEnd(ctx context.Context, op *history.Op, hasEnded func() (bool, error)) error {
	for end := time.Now().Add(r.scaled(rehearsalLimit)); ; {
		ended, err := hasEnded()
		if missing := r.missingRequestRoute(op); missing != nil {
			return mistakeError{missing}
		}
		switch isLate := time.Now().After(end); {
		case ended:
			return nil
		case isLate && err != nil:
			return fmt.Errorf("read %s: %w", op.Gid, err)
		case isLate:
			r.application.Unfinished = op.Gid
			return errRehearsalFailed
		case !delay.Wait(ctx, 20*time.Millisecond):
			return ctx.Err()
		}
	}
}

func (r *running) missingRequestRoute(op *history.Op) error {
	for _, c := range slices.Concat(r.d.Regions[0].Tap.Calls(), r.d.Regions[1].Tap.Calls()) {
		if c.Gid == op.Gid && c.Status == http.StatusNotFound {
			return fmt.Errorf("request %s: the %s of branch %s got 404 %s; check its name or its paths", op.Request.Name, c.Op, c.Branch, c.Answer)
		}
	}
	return nil
}

// checkInvariantsAfter first waits until both regions have the request.
func (r *running) checkInvariantsAfter(ctx context.Context, op *history.Op) error {
	for _, m := range r.d.Members() {
		if len(m.Invariants) == 0 {
			continue
		}
		in := inspection{running: r, member: m}
		if err := in.compare(ctx, false); err != nil {
			return fmt.Errorf("compare the regions after request %s: %w", op.Request.Name, err)
		}
		for _, reading := range r.lastingReadings(ctx, m) {
			if reading.Count == 0 && reading.Error != "" {
				return mistakeError{fmt.Errorf("after request %s, %s", op.Request.Name, reading.Failure())}
			}
			if reading.After = op.Gid; reading.Count > 0 {
				r.application.Readings = append(r.application.Readings, reading)
			}
		}
	}
	if len(r.application.Readings) > 0 {
		return errRehearsalFailed
	}
	return nil
}

// hasEveryRequestCommitted counts only the load's requests.
func (r *running) hasEveryRequestCommitted(ops []history.Op) bool {
	committed := map[string]bool{}
	for _, op := range ops {
		if op.Request != nil && !op.Request.Rehearsal && op.Value == history.Committed {
			committed[op.Request.Name] = true
		}
	}
	return len(committed) == len(r.application.Requests)
}
