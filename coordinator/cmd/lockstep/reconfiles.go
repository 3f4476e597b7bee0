package main

import (
	"fmt"

	"github.com/lockstep-tx/lockstep/region/reconcile/dayend"
)

// This file has the commands for files that turned out to be others than they should be.

type reconUnloadCmd struct {
	reconFlags
	mappingFlag
	Day    string `help:"The statement's day, such as 2026-11-20." required:"" placeholder:"DAY"`
	File   string `help:"Name of the file to remove, if the day has several." placeholder:"NAME"`
	Again  bool   `help:"Allow the same file to be loaded again, for example after you correct the mapping."`
	Reason string `help:"Reason, for the audit log." required:"" placeholder:"TEXT"`
	Who    string `help:"Your name, for the audit log. Defaults to the current user."`
	DryRun bool   `help:"Run the checks without changing anything."`
}

// Run takes a day's files back.
func (c *reconUnloadCmd) Run(e *env) error {
	day, err := dayOf(c.Day)
	if err != nil {
		return err
	}
	m, err := c.load(e)
	if err != nil {
		return err
	}
	return c.with(e, func(b *dayend.Book) error {
		f, err := b.MayUnload(e.ctx, m, day, c.File, whoOr(c.Who), c.Reason)
		did := "would remove"
		if err == nil && !c.DryRun {
			f, err = b.Unload(e.ctx, m, day, c.File, whoOr(c.Who), c.Reason, c.Again)
			did = "removed"
		}
		if err != nil {
			return c.none(err)
		}
		fmt.Fprintf(e.out, "%s %s: %d lines, %d bad\n", did, shown(f.Name), f.Lines, f.Bad)
		if c.Again {
			next(e.out, "lockstep recon load --mapping "+shellQuote(c.Mapping)+" "+c.flags()+"  # after you correct the mapping")
			return nil
		}
		next(e.out, "lockstep recon fetch --day "+day+" --mapping "+shellQuote(c.Mapping)+" "+c.flags()+"  # when the channel has the correct file")
		return nil
	})
}

type reconAmendCmd struct {
	reconFlags
	mappingFlag
	File   string `arg:"" help:"The corrected statement, or a part that arrived late." type:"path"`
	Reason string `help:"Reason, for the audit log." required:"" placeholder:"TEXT"`
	Who    string `help:"Your name, for the audit log. Defaults to the current user."`
	DryRun bool   `help:"List the cases without changing anything."`
}

// Run takes a new file of a day that was compared.
func (c *reconAmendCmd) Run(e *env) error {
	m, err := c.load(e)
	if err != nil {
		return err
	}
	return c.with(e, func(b *dayend.Book) error {
		list, err := b.Amend(e.ctx, m, c.File, whoOr(c.Who), c.Reason, c.DryRun)
		if err != nil {
			return c.none(err)
		}
		did := "are now cases"
		if c.DryRun {
			did = "would be cases"
		}
		fmt.Fprintf(e.out, "%d changed orders or unreadable lines %s\n", len(list), did)
		next(e.out, "lockstep recon cases "+c.flags())
		return findings(e, list, 50)
	})
}

type reconRejectCmd struct {
	reconFlags
	mappingFlag
	File   string `arg:"" help:"The inbox file to ignore." type:"path"`
	Reason string `help:"Reason, for the audit log." required:"" placeholder:"TEXT"`
	Who    string `help:"Your name, for the audit log. Defaults to the current user."`
}

// Run passes over a file.
func (c *reconRejectCmd) Run(e *env) error {
	m, err := c.load(e)
	if err != nil {
		return err
	}
	return c.with(e, func(b *dayend.Book) error {
		if err := b.Reject(e.ctx, m, c.File, whoOr(c.Who), c.Reason); err != nil {
			return c.none(err)
		}
		fmt.Fprintln(e.out, "ignored from now on:", shown(c.File))
		next(e.out, "lockstep recon fetch --mapping "+shellQuote(c.Mapping)+" "+c.flags()+"  # when the channel has replaced it")
		return nil
	})
}
