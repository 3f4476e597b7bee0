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
	RequirePosted bool   `help:"Keep the at-risk policy, and exit with 1, while a lost transaction may be only partly posted or is in doubt. Recommended; without it, the command only warns."`
}

// Run settles every slot that was taken from the region.
func (c *regionSettleCmd) Run(e *env) error { return c.with(e, c.run) }

func (c *regionSettleCmd) run(e *env, o *opened) error {
	req := control.AbandonRequest{From: c.From, ConfirmRegion: c.ConfirmRegion, Why: c.Why, DryRun: c.DryRun, RequirePosted: c.RequirePosted, Progress: (&linePrinter{e: e}).line}
	result, err := o.Recovery().Abandon(e.ctx, actor(c.Who), req)
	if result == nil {
		return err
	}
	if result.Loss != nil {
		fmt.Fprintln(e.out, result.Loss)
	}
	for _, description := range result.Cases {
		fmt.Fprintln(e.out, "WARNING: "+description)
	}
	if err != nil || c.DryRun {
		fmt.Fprintf(e.out, "%d slots were taken from %s and their recovery is incomplete; its unreplicated transactions would be declared lost\n", result.Slots, c.From)
	}
	confirmed := "--confirm-region " + c.From + " --require-posted"
	switch {
	case control.CodeOf(err) == control.ConsentRequired:
		return &failure{err, c.again(confirmed)}
	case control.CodeOf(err) == control.Conflict:
		return &failure{err, c.again(confirmed) + "  # after closing the cases; leave out --require-posted to accept them"}
	case err != nil:
		return &failure{err, c.again("--dry-run")}
	case c.DryRun:
		fmt.Fprintln(e.out, "nothing was written")
		next(e.out, c.again(confirmed))
	default:
		if len(result.Cases) > 0 {
			fmt.Fprintln(e.out, "the at-risk policy has ended, so the accounts of these cases can spend that money again; the audit log lists them")
		}
		fmt.Fprintf(e.out, "%d slots were taken from %s; its unreplicated transactions are now declared lost\n", result.Slots, c.From)
		next(e.out, "lockstep region recover "+c.From+" "+flagOf("reason", c.Why)+" "+c.here()+"  # once it runs again")
	}
	return nil
}

// again is the command with another flag for the consent.
func (c *regionSettleCmd) again(flags string) string {
	return "lockstep region abandon --from " + c.From + " " + flags + " " + flagOf("reason", c.Why) + whoFlag(c.Who) + " " + c.here()
}
