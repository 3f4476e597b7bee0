package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/check"
	"github.com/lockstep-tx/lockstep/chaos/report"
	"github.com/lockstep-tx/lockstep/chaos/scenario"
)

// runScenarios adds the scenarios' results to run, in order.
//
// A scenario's deployment may start while the previous scenario drains and is checked. Its load waits until that is over, so
// every load and fault has the machine to itself.
func (c *runCmd) runScenarios(ctx context.Context, out io.Writer, run *report.Run, list []scenario.Scenario, options scenario.Options, end time.Time) error {
	overlap := c.KeepGoing && options.Participant == nil && options.Production == nil
	last := make(chan struct{}) // closed when the latest scenario is reported
	close(last)
	defer func() { <-last }()
	for i, s := range list {
		if ctx.Err() != nil || i > 0 && time.Until(end) < scenarioEstimate {
			run.Unrun = append(run.Unrun, s.ID)
			continue
		}
		previous, loadEnded, reported := last, make(chan struct{}), make(chan struct{})
		last = reported
		o := options
		o.Dir = filepath.Join(c.Out, s.ID)
		if overlap {
			o.Turn = func() func() {
				<-previous
				return func() { close(loadEnded) }
			}
		}
		var res scenario.Result
		go func() {
			defer close(reported)
			res = c.runScenario(ctx, s, o, end)
			<-previous
			report.One(out, &res)
			run.Scenarios = append(run.Scenarios, res)
		}()
		select {
		case <-loadEnded:
			continue
		case <-reported:
		}
		if o.Participant != nil && res.Unstarted && i == 0 { // It will not start for the others either.
			if res.Mistake {
				return usageError{errors.New(res.Harness)}
			}
			return usageError{fmt.Errorf("--topology %s: %s", c.Topology, res.Harness)}
		}
		if res.Verdict == check.Failed && !c.KeepGoing {
			break
		}
	}
	return nil
}

func (c *runCmd) runScenario(ctx context.Context, s scenario.Scenario, o scenario.Options, end time.Time) scenario.Result {
	ctx, cancel := context.WithDeadline(ctx, end)
	defer cancel()
	res := scenario.Run(ctx, s, o)
	if errors.Is(ctx.Err(), context.DeadlineExceeded) && res.Verdict != check.Failed {
		res.Harness = ""
		res.Unstarted, res.Mistake = false, false
		res.Verdict = check.Inconclusive
		res.Reasons = append(res.Reasons, "inconclusive: the budget ended in the middle of it")
	}
	if res.Mistake {
		res.Harness = "error in the topology file " + c.Topology + ": " + res.Harness
	}
	res.Again = c.again(&res)
	return res
}
