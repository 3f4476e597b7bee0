package main

import (
	"fmt"

	"github.com/lockstep-tx/lockstep/coordinator/internal/control"
)

type regionWaiveHoldsCmd struct {
	contextFile
	dryRun
	From          string `help:"The failed region." required:""`
	ConfirmRegion string `help:"Repeat the failed region's name to consent." placeholder:"REGION"`
	Why           string `help:"Reason, for the audit log." required:"" placeholder:"TEXT"`
}

// Run records the waiver.
func (c *regionWaiveHoldsCmd) Run(e *env) error { return c.with(e, c.run) }

func (c *regionWaiveHoldsCmd) run(e *env, o *opened) error {
	result, err := o.Failovers().WaiveHolds(e.ctx, actor(c.Who), control.WaiveHoldsRequest{From: c.From, ConfirmRegion: c.ConfirmRegion, Why: c.Why, DryRun: c.DryRun})
	if err != nil {
		return err
	}
	outcome, command := "may now spend without unreported holds", "verify"
	if c.DryRun {
		outcome = "would spend without unreported holds; nothing was written"
		command = fmt.Sprintf("waive-holds --from %[1]s --confirm-region %[1]s %s%s", c.From, flagOf("reason", c.Why), whoFlag(c.Who))
	}
	_, err = fmt.Fprintf(e.out, "the accounts of %d slots of %s %s\n", result.Slots, c.From, outcome)
	next(e.out, "lockstep region "+command+" "+c.here())
	return err
}
