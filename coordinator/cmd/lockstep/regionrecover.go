package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/control"
	"github.com/lockstep-tx/lockstep/region/delay"
	"github.com/lockstep-tx/lockstep/region/slot"
)

type regionRecoverCmd struct {
	contextFile
	Region             string        `arg:"" name:"name" help:"The failed region."`
	Reason             string        `help:"Reason for the audit log, such as a ticket." required:"" placeholder:"TEXT"`
	DisksLost          bool          `help:"Use if the region has started on empty stores or a restored backup and its original disks are gone, or if its history has forked. Permanently gives up the unreplicated transactions that these stores lack. Fails the region over first if it still owns slots. Requires --confirm-region."`
	ConfirmRegion      string        `help:"Repeat the region's name to confirm --disks-lost." placeholder:"NAME"`
	NoFailback         bool          `help:"Leave the slots where they are. Repeat the command without this flag to move them back."`
	ExcludeParticipant []string      `help:"Do not compare these participants. Audited." placeholder:"NAME"`
	Wait               time.Duration `help:"Stop if a step makes no progress for this long." default:"2m"`
	Batch              int           `help:"Number of slots per batch of the failback." default:"32"`
	Deadline           time.Duration `help:"Roll a batch back if it takes longer than this." default:"10s"`
	MaxLag             time.Duration `help:"Do not fail back while the region lags by more than this." default:"5s"`
}

// Run recovers the region.
func (c *regionRecoverCmd) Run(e *env) error {
	move := control.DefaultMove()
	move.Batch = c.Batch
	move.DeadlineMillis = c.Deadline.Milliseconds()
	move.MaxLagMillis = c.MaxLag.Milliseconds()
	return c.with(e, func(e *env, o *opened) error {
		return c.recoverRegion(e, o, control.RecoverRequest{Region: c.Region, Reason: c.Reason, DisksLost: c.DisksLost, ConfirmRegion: c.ConfirmRegion,
			NoFailback: c.NoFailback, ExcludeParticipant: c.ExcludeParticipant, WaitMillis: c.Wait.Milliseconds(), Move: move})
	})
}

const whenDisksAreLost = `Lockstep cannot tell whether the missing data still exists on other disks.
If the region's original disks exist, start it on them, and repeat this command without --disks-lost.
If they are gone, and you have restored a backup or started on empty disks, add --disks-lost. That permanently gives up the transactions that no other region has.`

const afterRecovery = "lockstep region status --check may still exit with 1, until the drift scanner has compared the period of the outage. " +
	"Failed requests also stay listed for up to 30 seconds. Both warnings clear automatically."

func (c *contextFile) recoverRegion(e *env, o *opened, req control.RecoverRequest) error {
	out := &linePrinter{e: e}
	run, err := o.Recovery().StartRecovery(e.ctx, actor(""), req)
	if err == nil {
		err = run.Run(e.ctx, out.line)
	}
	again := "lockstep region recover " + req.Region + " " + flagOf("reason", req.Reason) + " " + c.here()
	for _, name := range req.ExcludeParticipant {
		again += " " + flagOf("exclude-participant", name)
	}
	if control.CodeOf(err) == control.ConsentRequired {
		if req.NoFailback {
			again += " --no-failback"
		}
		if !req.DisksLost {
			err = fmt.Errorf("%w\n%s", err, whenDisksAreLost)
		}
		return &failure{err, again + " --disks-lost --confirm-region " + req.Region + "  # only if its disks cannot be recovered"}
	}
	if req.NoFailback {
		return out.finish(err, "region "+req.Region+" is current; no slot was moved", again)
	}
	if err != nil {
		return err
	}
	return c.printRecovered(out, req.Region)
}

func (c *contextFile) printRecovered(out *linePrinter, region string) error {
	out.line("region " + region + " has recovered")
	return out.finish(nil, afterRecovery, "lockstep region status --check "+c.here())
}

// recoverOnReturn waits until the region has answered for --dead-for without a break, so that a flapping region gets no slots.
func (c *regionWatchCmd) recoverOnReturn(e *env, o *opened) error {
	if _, err := fmt.Fprintf(e.out, "waiting until %s has answered for %v\n", c.From, c.DeadFor); err != nil {
		return err
	}
	for lastDown := time.Now(); ; {
		if o.Monitor().Health(e.ctx, c.From).Unreachable {
			lastDown = time.Now()
		} else if time.Since(lastDown) >= c.DeadFor {
			break
		}
		if !delay.Wait(e.ctx, c.Every) {
			return context.Cause(e.ctx)
		}
	}
	return c.recoverReturned(e, o)
}

func (c *regionWatchCmd) recoverReturned(e *env, o *opened) error {
	if err := o.Monitor().RequireAttended(e.ctx); err != nil {
		return err
	}
	req := control.DefaultRecovery()
	req.Region = c.From
	req.Reason = "watch: the region has returned"
	return c.recoverRegion(e, o, req)
}

// failedOver reports whether the watched region already waits for its recovery, as after a restart of the watcher.
func (c *regionWatchCmd) failedOver(e *env, o *opened) (bool, error) {
	status, err := o.Monitor().Status(e.ctx)
	if err != nil {
		return false, err
	}
	return slices.ContainsFunc(status.Regions, func(r control.Region) bool {
		return r.Region == c.From && r.Away+r.Lost > 0 && (r.Status != nil || r.Slots[slot.Active] == 0)
	}), nil
}
