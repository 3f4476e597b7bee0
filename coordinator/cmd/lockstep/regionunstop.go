package main

import (
	"fmt"

	"github.com/lockstep-tx/lockstep/coordinator/internal/control"
)

type regionUnstopCmd struct {
	contextFile
	dryRun
	Region string `help:"Region where replication has stopped." required:""`
	Origin string `help:"Region that produced the events." required:""`
	Slot   int    `help:"Slot number." required:""`
	Why    string `help:"What you found and repaired, for the audit log." required:"" placeholder:"TEXT"`
}

// Run lets a stopped slot go on.
func (c *regionUnstopCmd) Run(e *env) error { return c.with(e, c.run) }

func (c *regionUnstopCmd) run(e *env, o *opened) error {
	result, err := o.Recovery().Unstop(e.ctx, actor(c.Who), control.UnstopRequest{Region: c.Region, Origin: c.Origin, Slot: c.Slot, Why: c.Why, DryRun: c.DryRun})
	switch {
	case err != nil:
		return err
	case c.DryRun:
		fmt.Fprintf(e.out, "would resume: %s; nothing was written\n", result.Description)
		next(e.out, fmt.Sprintf("lockstep region unstop --region %s --origin %s --slot %d %s%s %s", c.Region, c.Origin, c.Slot, flagOf("reason", c.Why), whoFlag(c.Who), c.here()))
		return nil
	case !result.WasStopped:
		fmt.Fprintln(e.out, "replication had already resumed")
	default:
		fmt.Fprintf(e.out, "slot %d of %s resumes in %s from event %d\n", c.Slot, c.Origin, c.Region, result.Applied+1)
	}
	fmt.Fprintln(e.out, "next: lockstep region status", c.here())
	return nil
}
