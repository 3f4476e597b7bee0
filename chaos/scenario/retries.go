package scenario

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/lockstep-tx/lockstep/chaos/fault"
	"github.com/lockstep-tx/lockstep/chaos/internal/retries"
)

// retryScenarios have their own clients and checker, and take the operator's commands from the runbooks.
func retryScenarios() []Scenario {
	one := func(id, title string, o retries.Options) Scenario {
		return Scenario{ID: "O5-" + id, Title: "clients retry in both regions while the failover runbooks are executed: " + title,
			Fault: fault.Lost{}, Arms: []string{"I15"}, Lost: true, Files: o.DisksGone, retries: &o}
	}
	return []Scenario{
		one("block", "--at-risk block", retries.Options{AtRisk: "block"}),
		one("limit", "--at-risk limit", retries.Options{AtRisk: "limit --cap 200"}),
		one("allow", "--at-risk allow", retries.Options{AtRisk: "allow"}),
		one("erased", "the failed region's disks are lost", retries.Options{AtRisk: "allow", DisksGone: true}),
		{ID: "O6", Title: "the payment service's handover with a partition and a kill at each step, late tries, and a replica that differs",
			Fault: fault.Lost{}, Arms: []string{"I15"}, Lost: true, retries: &retries.Options{HandoverSteps: true}},
	}
}

func (r *running) playRetries(ctx context.Context) error {
	if r.o.Disabled {
		r.res.inconclusive("%v: no region was killed", fault.ErrNoEffect)
		return nil
	}
	o := *r.s.retries
	o.Seed, o.Dir, o.Brief = r.o.Seed, r.dir, r.o.Brief
	o.Say = func(format string, args ...any) {
		r.o.Say("%s, %d s: %s", r.s.ID, r.log.Now()/1e9, fmt.Sprintf(format, args...))
	}
	result, failed := retries.Run(ctx, r.d, o)
	for _, request := range result.Requests {
		r.res.Ops += len(request.Answers)
		for _, answer := range request.Answers {
			if answer.Error != "" {
				r.res.Unknown++
			}
		}
	}
	r.res.Measure(result.Trace)
	r.res.Effective = fault.Evidence{Counts: result.Counts,
		What: fmt.Sprintf("%d requests were sent %d times; %d needed a settlement", len(result.Requests), r.res.Ops, result.Counts["settled"])}
	raw, err := json.Marshal(result.Retries)
	if err == nil {
		err = os.WriteFile(filepath.Join(r.o.Dir, "retries.json"), raw, 0o600)
	}
	if failed != nil && ctx.Err() == nil && len(result.Requests) > 0 {
		return &fault.Broken{Promise: "the runbooks end with equal replicas and an outcome for every request", Err: errors.Join(failed, err)}
	}
	if failed != nil {
		return errors.Join(failed, err)
	}
	r.res.Checks = append(r.res.Checks, result.Check())
	if missing := result.Unexercised(o); len(missing) > 0 {
		r.res.inconclusive("the run had none of these: %q", missing)
	}
	return err
}
