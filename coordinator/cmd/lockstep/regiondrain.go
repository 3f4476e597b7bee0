package main

import (
	"errors"
	"fmt"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/control"
)

// This file has the commands with which an operator steers --survive region.

type orderFlags struct {
	contextFile
	dryRun
	Why string `help:"Reason for the audit log, such as a ticket." default:"not given"`
}

type awaitFlag struct {
	Wait time.Duration `help:"How long to wait without progress. With 0, the command only records the order. The coordinators continue in any case." default:"2m"`
}

// Validate refuses a negative wait.
func (f awaitFlag) Validate() error {
	if f.Wait < 0 {
		return errors.New("--wait must not be negative")
	}
	return nil
}

// give prints an order's effect before it records the order. It reports whether it has recorded it.
func (f *orderFlags) give(e *env, order func(control.OrderOptions) (control.Order, error)) (isRecorded bool, _ error) {
	planned, err := order(control.OrderOptions{Why: f.Why, DryRun: true})
	if err != nil {
		return false, err
	}
	if _, err := fmt.Fprintln(e.out, planned.Effect); err != nil {
		return false, err
	}
	if f.DryRun {
		_, err := fmt.Fprintln(e.out, "nothing was written")
		return false, err
	}
	_, err = order(control.OrderOptions{Why: f.Why})
	return err == nil, err
}

// await ends a command that has recorded its order.
func (f awaitFlag) await(e *env, done string, wait func(time.Duration, func(string)) error) error {
	progress := func(line string) { _, _ = fmt.Fprintln(e.out, " ", shown(line)) } // The last line reports a closed output.
	if f.Wait == 0 {
		done = "the order is recorded"
	} else if err := wait(f.Wait, progress); err != nil {
		return fmt.Errorf("the order is recorded and still holds, but is not carried out yet: %w", err)
	}
	_, err := fmt.Fprintln(e.out, done)
	return err
}

type regionDrainCmd struct {
	Region  string `arg:"" help:"The region to empty."`
	To      string `help:"The region that takes its slots. Defaults to the first current one." placeholder:"NAME"`
	KeepOut bool   `help:"Also forbid its promotion and recovery. Otherwise it serves again if no other region can."`
	awaitFlag
	orderFlags
}

// Run drains the region.
func (c *regionDrainCmd) Run(e *env) error { return c.with(e, c.run) }

func (c *regionDrainCmd) run(e *env, o *opened) error {
	isRecorded, err := c.give(e, func(options control.OrderOptions) (control.Order, error) {
		return o.Automation().Drain(e.ctx, actor(c.Who), control.DrainRequest{Region: c.Region, To: c.To, KeepOut: c.KeepOut, OrderOptions: options})
	})
	if !isRecorded {
		return err
	}
	err = c.await(e, c.Region+" is drained, and may be stopped", func(wait time.Duration, progress func(string)) error {
		return o.Automation().AwaitDrained(e.ctx, c.Region, wait, progress)
	})
	if err == nil {
		next(e.out, "lockstep region return "+c.Region+" "+c.here()+"  # after the maintenance")
	}
	return err
}

type regionReturnCmd struct {
	Region string `arg:"" help:"The region that should serve again."`
	awaitFlag
	orderFlags
}

// Run ends the region's drain.
func (c *regionReturnCmd) Run(e *env) error { return c.with(e, c.run) }

func (c *regionReturnCmd) run(e *env, o *opened) error {
	isRecorded, err := c.give(e, func(options control.OrderOptions) (control.Order, error) {
		return o.Automation().Return(e.ctx, actor(c.Who), control.ReturnRequest{Region: c.Region, OrderOptions: options})
	})
	if !isRecorded {
		return err
	}
	err = c.await(e, c.Region+" is current, and serves its slots", func(wait time.Duration, progress func(string)) error {
		return o.Automation().AwaitReturned(e.ctx, c.Region, wait, progress)
	})
	if err == nil {
		next(e.out, "lockstep region status "+c.here())
	}
	return err
}

type regionAutomationCmd struct {
	State string `arg:"" enum:"on,off" help:"on or off."`
	orderFlags
}

// Run turns the automation on or off.
func (c *regionAutomationCmd) Run(e *env) error { return c.with(e, c.run) }

func (c *regionAutomationCmd) run(e *env, o *opened) error {
	isRecorded, err := c.give(e, func(options control.OrderOptions) (control.Order, error) {
		return o.Automation().Switch(e.ctx, actor(c.Who), control.AutomationRequest{On: c.State == "on", OrderOptions: options})
	})
	if !isRecorded {
		return err
	}
	_, err = fmt.Fprintln(e.out, "the automation is", c.State)
	next(e.out, "lockstep region status "+c.here())
	return err
}
