package main

import (
	"fmt"

	"github.com/lockstep-tx/lockstep/region/reconcile/dayend"
)

// This file has the commands for files that turned out to be others than they should be.

type reconUnloadCmd struct {
	reconFlags
	mappingFlag
	Day    string `help:"The day." required:"" placeholder:"DAY"`
	File   string `help:"Name of the file that is wrong, where the day has several." placeholder:"NAME"`
	Again  bool   `help:"The file is right, and the mapping was wrong: the same one is loaded again."`
	Reason string `help:"Why, for the audit." required:"" placeholder:"TEXT"`
	Who    string `help:"Who does it, for the audit. Defaults to the user."`
	DryRun bool   `help:"Do every check, and change nothing."`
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
		did := "would take back"
		if err == nil && !c.DryRun {
			f, err = b.Unload(e.ctx, m, day, c.File, whoOr(c.Who), c.Reason, c.Again)
			did = "took back"
		}
		if err != nil {
			return c.none(err)
		}
		fmt.Fprintf(e.out, "%s %s: %d lines, %d bad\n", did, shown(f.Name), f.Lines, f.Bad)
		if c.Again {
			next(e.out, "lockstep recon load --mapping "+shellQuote(c.Mapping)+" "+c.flags()+"  # once the mapping is right")
			return nil
		}
		next(e.out, "lockstep recon fetch --day "+day+" --mapping "+shellQuote(c.Mapping)+" "+c.flags()+"  # once the channel has the right one")
		return nil
	})
}

type reconAmendCmd struct {
	reconFlags
	mappingFlag
	File   string `arg:"" help:"The channel's new file, or a part that the day lacked." type:"path"`
	Reason string `help:"Why, for the audit." required:"" placeholder:"TEXT"`
	Who    string `help:"Who does it, for the audit. Defaults to the user."`
	DryRun bool   `help:"Say what cases there would be, and change nothing."`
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
		did := "are cases now"
		if c.DryRun {
			did = "would be cases"
		}
		fmt.Fprintf(e.out, "%d orders that it has otherwise, or lines that cannot be read, %s\n", len(list), did)
		next(e.out, "lockstep recon cases "+c.flags())
		return findings(e, list, 50)
	})
}

type reconRejectCmd struct {
	reconFlags
	mappingFlag
	File   string `arg:"" help:"The file, in the inbox." type:"path"`
	Reason string `help:"Why, for the audit." required:"" placeholder:"TEXT"`
	Who    string `help:"Who does it, for the audit. Defaults to the user."`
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
		fmt.Fprintln(e.out, "passed over from now on:", shown(c.File))
		next(e.out, "lockstep recon fetch --mapping "+shellQuote(c.Mapping)+" "+c.flags()+"  # once the channel has another one in its place")
		return nil
	})
}
