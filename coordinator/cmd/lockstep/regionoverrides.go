package main

import (
	"errors"
	"fmt"
	"strings"
	"time"
)

// requiredReason is the flag of a decision that must be explained.
type requiredReason struct {
	Reason string `help:"Reason for the audit log, such as a ticket." required:"" placeholder:"TEXT"`
}

// use checks the reason, and adds it to the command's audit lines.
func (r requiredReason) use(e *env) error {
	if strings.TrimSpace(r.Reason) == "" {
		return usageError{errors.New("--reason must not be empty")}
	}
	e.audit.Reason = r.Reason
	return e.audit.check()
}

type regionConfirmMovedCmd struct {
	Region string `arg:"" help:"Region whose coordinator is refused."`
	contextFile
	requiredReason
	Wait time.Duration `help:"How long to wait for the coordinator to serve." default:"2m"`
}

// Run confirms the move.
func (c *regionConfirmMovedCmd) Run(e *env) error {
	if err := c.use(e); err != nil {
		return err
	}
	return c.with(e, func(e *env, o *opened) error {
		out := &linePrinter{e: e}
		err := o.Recovery().ConfirmMoved(e.ctx, actor(""), c.Region, c.Wait, out.line)
		return out.finish(err, c.Region+" serves on the moved etcd, and the original is now refused", "lockstep region verify "+c.here())
	})
}

type regionLiftBoundCmd struct {
	Region string `arg:"" help:"Region whose payments get 503."`
	contextFile
	requiredReason
	For time.Duration `help:"How long to ignore the bound, up to 24h. 0 restores it, and so does a restart." required:""`
}

// Run lifts or restores the bound.
func (c *regionLiftBoundCmd) Run(e *env) error {
	if err := c.use(e); err != nil {
		return err
	}
	o, err := c.load(e)
	if err != nil {
		return err
	}
	result := fmt.Sprintf("%s ignores --max-unreplicated-age for %v", c.Region, c.For)
	if c.For == 0 {
		result = "--max-unreplicated-age applies in " + c.Region + " again"
	}
	return (&linePrinter{e: e}).finish(c.explain(o, o.Recovery().LiftBound(e.ctx, c.Region, c.For, c.Reason)), result, "")
}
