package main

import (
	"fmt"

	"github.com/lockstep-tx/lockstep/coordinator/internal/control"
)

// regionSettleCmd says that a lost region will hand nothing back: its disks are gone.
type regionSettleCmd struct {
	contextFile
	dryRun
	From          string `help:"The failed region." required:"" placeholder:"NAME"`
	ConfirmRegion string `help:"Repeat the region's name to confirm that its unreplicated transactions are lost." placeholder:"NAME"`
	Why           string `help:"Reason for the audit log, such as a ticket." required:""`
}

// Run settles every slot that was taken from the region.
func (c *regionSettleCmd) Run(e *env) error { return c.with(e, c.run) }

func (c *regionSettleCmd) run(e *env, o *opened) error {
	req := control.AbandonRequest{From: c.From, ConfirmRegion: c.ConfirmRegion, Why: c.Why, DryRun: c.DryRun}
	if err := o.Recovery().ReplayAtSurvivors(e.ctx, actor(c.Who), req, (&linePrinter{e: e}).line); err != nil {
		return err
	}
	result, err := o.Recovery().Abandon(e.ctx, actor(c.Who), req)
	if result == nil {
		return err
	}
	if result.Loss != nil {
		fmt.Fprintln(e.out, result.Loss)
	}
	if err != nil || c.DryRun {
		fmt.Fprintf(e.out, "%d slots were taken from %s and their recovery is incomplete; its unreplicated transactions would be declared lost\n", result.Slots, c.From)
	}
	switch {
	case control.CodeOf(err) == control.ConsentRequired:
		return &failure{err, c.again("--confirm-region " + c.From)}
	case err != nil:
		return &failure{err, c.again("--dry-run")}
	case c.DryRun:
		fmt.Fprintln(e.out, "nothing was written")
		next(e.out, c.again("--confirm-region "+c.From))
	default:
		fmt.Fprintf(e.out, "%d slots were taken from %s; its unreplicated transactions are now declared lost\n", result.Slots, c.From)
		next(e.out, "lockstep region recover "+c.From+" "+flagOf("reason", c.Why)+" "+c.here()+"  # once it runs again")
	}
	return nil
}

// again is the command with another flag for the consent.
func (c *regionSettleCmd) again(flags string) string {
	return "lockstep region settle --from " + c.From + " " + flags + " " + flagOf("why", c.Why) + whoFlag(c.Who) + " " + c.here()
}
