package main

import (
	"fmt"
	"slices"

	"github.com/lockstep-tx/lockstep/coordinator/internal/control"
	"github.com/lockstep-tx/lockstep/region/failover"
)

// rehearse takes slots by force from a healthy region, measures what a real failure would have lost, and moves the slots back.
func (c *regionDrillCmd) rehearse(e *env, o *opened) error {
	req := c.request(failover.Drill, c.From, c.To, 0)
	print := func(p *control.DrillPlan) {
		if c.printChecks(e, o, p.Checks); p.Passed {
			printExposure(e.out, p.Failover.Exposure, c.From, c.To)
			warnOfLostProtection(e, p.Failover)
		}
	}
	if c.DryRun {
		p, err := o.Failovers().PlanForcedDrill(e.ctx, actor(c.Who), req)
		if err != nil {
			return err
		}
		if print(p); !p.Passed {
			return p.Err()
		}
		fmt.Fprintf(e.out, "plan %s: %d slots would be failed over and moved back; nothing was written\n", p.Failover.Hash, len(p.Failover.Plan.Slots))
		next(e.out, c.again("drill --forced", c.From, c.To))
		return nil
	}
	op, err := o.Failovers().StartForcedDrill(e.ctx, actor(c.Who), req, print)
	if err != nil {
		return err
	}
	r, err := c.drive(e, o, op)
	if err == nil && r.Status != failover.Done {
		err = c.ended(e, o, r)
	}
	if err != nil {
		return err
	}
	loss, err := o.Failovers().MeasureDrill(e.ctx, actor(c.Who), &r.Plan)
	if err != nil {
		return err
	}
	oldest := ""
	if len(loss.DecidedAt) > 0 && len(r.Batches) > 0 {
		oldest = fmt.Sprintf(", the oldest made %d ms before the failover", max(0, r.Batches[0].Frozen-slices.Min(loss.DecidedAt)))
	}
	fmt.Fprintf(e.out, "compared with %s: %d decisions were after the seals%s; %d unreplicated transactions were recovered\n", c.From, len(loss.DecidedAt), oldest, loss.TakenOver)
	back := c.request(failover.Handover, c.To, c.From, 0)
	back.Why, back.Slots = "back from forced drill "+op.ID, control.SlotList(r.Plan.Slots)
	return c.start(e, o, back)
}
