package branch

import "github.com/lockstep-tx/lockstep/participants/barrier"

// withoutPremature answers the jobs of a batch request that wait for an adoption, and returns the others.
func (x *executor) withoutPremature(jobs []*job) []*job {
	var fenced []*job
	var calls []*barrier.Call
	rest := make([]*job, 0, len(jobs))
	for _, j := range jobs {
		if j.op.op == OpApply || j.op.op == OpHold || j.call.Unreplicable { // A replica takes the first two, and no adoption changes the third.
			rest = append(rest, j)
			continue
		}
		fenced = append(fenced, j)
		calls = append(calls, j.call)
	}
	if len(calls) == 0 {
		return jobs
	}
	answers, err := x.barrier.Premature(fenced[0].ctx, calls)
	if err != nil {
		x.o.Log.Warn("could not check for accounts that are not adopted; the calls run normally", "err", err)
		return jobs
	}
	for i, j := range fenced {
		if answers[i] == nil {
			rest = append(rest, j)
		} else {
			j.done(answers[i])
		}
	}
	if len(rest) == len(jobs) {
		return jobs // This keeps their order.
	}
	return rest
}
