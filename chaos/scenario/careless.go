package scenario

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/check"
	"github.com/lockstep-tx/lockstep/chaos/fault"
	"github.com/lockstep-tx/lockstep/chaos/history"
	"github.com/lockstep-tx/lockstep/coordinator/bench/careless"
	"github.com/lockstep-tx/lockstep/region/delay"
)

const (
	carelessID        = "careless"
	carelessTransfers = 300
	// carelessMaxAmount is that of the other scenarios' load, which no spending limit refuses.
	carelessMaxAmount = 9
)

// Careless has a client make mistakes at a topology's participants. It has no Fault, and belongs only to the set of ci.
func Careless() Scenario {
	return Scenario{ID: carelessID, Title: "a client skips, repeats, reorders and alters its calls", Arms: []string{check.RegionsID}, isCareless: true}
}

// CarelessSurviving is Careless under --survive region.
func CarelessSurviving() Scenario {
	s := Careless().Surviving()
	s.ID += "-survive"
	return s
}

func (r *running) playCareless(ctx context.Context) error {
	if err := r.checkReads(ctx); err != nil {
		r.res.Unstarted, r.res.Mistake = true, true
		return err
	}
	config, leftOut, err := r.carelessConfig(ctx)
	switch {
	case err != nil:
		return err
	case len(config.Services) == 0:
		r.res.Inapplicable, r.res.Reasons = true, leftOut
		return nil
	case r.o.Disabled:
		r.res.inconclusive("%v: the client made no mistake", fault.ErrNoEffect)
		return nil
	}
	client := careless.New(config)
	client.Transfer(ctx, 0, carelessTransfers, nil)
	outcomes, err := r.judgeCareless(ctx, client)
	err = errors.Join(err, history.Save(filepath.Join(r.o.Dir, "careless.jsonl"), client.Scripts))
	r.res.Ops = len(client.Scripts)
	summary := fmt.Sprintf("%d of %d transfers had mistakes, and %d committed in all", r.res.Ops-client.Correct, r.res.Ops, outcomes.Commits)
	r.res.Effective.What = strings.Join(append([]string{summary}, leftOut...), "; ")
	if n := len(outcomes.Unbalanced); n > 0 {
		r.o.Say("WARNING: %s: %d committed transfers changed the total, as their client asked. To abort those, declare a conserved quantity that pay and receive may neither issue nor destroy", r.s.ID, n)
	}
	if err != nil || len(r.broken) > 0 {
		return err
	}
	r.res.Recovered.What = "every transaction has ended, the balances match the commits, and no hold is left"
	if len(client.Failed) > 0 {
		r.res.inconclusive("%s", client.Failed[0])
	}
	return r.compareAfterRetries(ctx)
}

// judgeCareless stops at the first promise that is broken.
func (r *running) judgeCareless(ctx context.Context, client *careless.Client) (outcomes careless.Outcomes, _ error) {
	for _, step := range []struct {
		promise  string
		problems func() []string
	}{
		{"every transaction of a careless client ends as it was acknowledged", func() []string {
			outcomes = client.Outcomes(ctx)
			return outcomes.Problems
		}},
		{"the accounts have exactly what was committed, and no holds", func() []string { return client.Differences(ctx, outcomes.Changes) }},
	} {
		problems := r.lastingProblems(ctx, step.problems)
		if len(problems) > 0 && ctx.Err() == nil {
			r.broken = append(r.broken, &fault.Broken{Promise: step.promise, Err: fmt.Errorf("%s (1 of %d; careless.jsonl has every call)", problems[0], len(problems))})
			break
		}
	}
	return outcomes, ctx.Err()
}

// lastingProblems waits until there are no problems, or their number has stopped falling.
func (r *running) lastingProblems(ctx context.Context, find func() []string) []string {
	patience := 2 * r.scaled(cmp.Or(r.o.Quiet, quietLimit))
	problems := find()
	for fewest, fell := len(problems), time.Now(); len(problems) > 0 && time.Since(fell) < patience && delay.Wait(ctx, time.Second); {
		if problems = find(); len(problems) < fewest {
			fewest, fell = len(problems), time.Now()
		}
	}
	return problems
}
