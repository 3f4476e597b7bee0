package scenario

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/check"
	"github.com/lockstep-tx/lockstep/chaos/fault"
	"github.com/lockstep-tx/lockstep/chaos/internal/schedules"
)

// retryScenarios have their own clients and checker, and take the operator's commands from the runbooks.
func retryScenarios() []Scenario {
	one := func(id, title string, s *schedules.Schedule) Scenario {
		return Scenario{ID: "O5-" + id, Title: "clients retry in both regions while the failover runbooks are executed: " + title,
			Fault: fault.Lost{}, Arms: []string{"I15"}, Lost: true, retries: s}
	}
	erased := one("erased", "the failed region's disks are lost", schedules.DiskLossRunbooks())
	erased.Files = true
	return []Scenario{
		one("block", "--at-risk block", schedules.RegionLossRunbooks("block")),
		one("limit", "--at-risk limit", schedules.RegionLossRunbooks("limit --cap 200")),
		one("allow", "--at-risk allow", schedules.RegionLossRunbooks("allow")),
		erased,
		{ID: "O6", Title: "the payment service's handover with a partition and a kill at each step, late tries, and a replica that differs",
			Fault: fault.Lost{}, Arms: []string{"I15"}, Lost: true, retries: schedules.InterruptedHandovers()},
	}
}

func (r *running) playRetries(ctx context.Context) error {
	if r.o.Disabled {
		r.res.inconclusive("%v: no region was killed", fault.ErrNoEffect)
		return r.compareAfterRetries(ctx)
	}
	s := *r.s.retries
	s.Seed, s.Brief = r.o.Seed, r.o.Brief
	setup := schedules.Setup{Wallets: r.d, Dir: r.dir, Out: r.o.Dir, HangAfter: time.Minute,
		Say: func(format string, args ...any) { r.o.Say(r.s.ID+","+format, args...) }}
	isComplete := false
	err := schedules.Play(ctx, s, setup, func(o schedules.Outcome) {
		r.res.Record(o)
		isComplete = o.Err == nil || errors.Is(o.Err, schedules.ErrNoEffect)
	})
	if err != nil || !isComplete { // A region may still be down.
		return err
	}
	return r.compareAfterRetries(ctx)
}

// Record fills in the result from a scenario of a schedule. Settle then gives the verdict.
func (r *Result) Record(o schedules.Outcome) {
	r.Checks = o.Checks
	r.Seconds = o.Seconds
	r.Effective = fault.Evidence{What: strings.Join(o.Effects, "; "), Counts: o.Counts}
	r.Recovered = fault.Evidence{What: o.Compared}
	r.InFlight, r.Ops, r.Unknown = o.InFlight, int(o.Counts[schedules.Attempts]), int(o.Counts[schedules.Unanswered])
	r.Measure(o.Trace)
	if o.Unproven != "" {
		r.inconclusive("%s", o.Unproven)
	}
	if v, ok := errors.AsType[*schedules.Violation](o.Err); ok {
		r.Checks = append(r.Checks, check.Broken(v.Expected, v.Err))
	} else if errors.Is(o.Err, schedules.ErrNoEffect) {
		r.inconclusive("%v", o.Err)
	} else if o.Err != nil {
		r.Harness = o.Err.Error()
	}
}
