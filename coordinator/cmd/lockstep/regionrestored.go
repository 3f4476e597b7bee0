package main

import (
	"errors"
	"fmt"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/internal/control"
)

// regionRestoredCmd makes an arbiter that was restored from a backup safe to use: what it says may be older than what regions
// and participants have seen since.
type regionRestoredCmd struct {
	contextFile
	dryRun
	Without []string `help:"Permanently lost regions to skip. Epochs that only they have seen are not considered." placeholder:"NAME"`
}

// Run raises every epoch above any that was seen, and gives every slot to the region that had it last.
func (c *regionRestoredCmd) Run(e *env) error { return c.with(e, c.run) }

func (c *regionRestoredCmd) run(e *env, o *opened) error {
	raised, err := o.Recovery().RaiseEpochs(e.ctx, actor(c.Who), c.Without, c.DryRun)
	if raised != nil {
		fmt.Fprintf(e.out, "the highest epoch seen is %d; every slot gets an epoch of at least %d; %d slots had moved since the backup\n", raised.Highest, raised.Floor, raised.Moved)
	}
	switch refusal, _ := errors.AsType[*control.Error](err); {
	case refusal != nil && refusal.Action.Kind == control.LeaveOut:
		return &failure{err, fmt.Sprintf("lockstep region restored %s --without REGION  # %s", c.here(), refusal.Action.Note)}
	case refusal != nil && refusal.Action.Kind == control.Repeat:
		return &failure{err, c.again() + "  # " + refusal.Action.Note}
	case err != nil:
		return err
	case c.DryRun:
		fmt.Fprintln(e.out, "nothing was written")
		next(e.out, c.again())
		return nil
	}
	fmt.Fprintln(e.out, "done: if a region fails, transactions that began before this restore will be in doubt")
	next(e.out, "lockstep region verify "+c.here())
	return nil
}

// again is the command without --dry-run.
func (c *regionRestoredCmd) again() string {
	out := "lockstep region restored"
	if len(c.Without) > 0 {
		out += " " + flagOf("without", strings.Join(c.Without, ","))
	}
	return out + whoFlag(c.Who) + " " + c.here()
}
