package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/control"
	"github.com/lockstep-tx/lockstep/region/slot"
)

type regionCmd struct {
	Init       regionInitCmd       `cmd:"" help:"Create the deployment in the arbiter: its regions, and which one owns which slots first."`
	Status     regionStatusCmd     `cmd:"" help:"Show every region: its state, slots, open transactions, lag, and when it was last heard."`
	Preflight  regionPreflightCmd  `cmd:"" help:"Check whether slots can be moved; exit code 1 when not. Changes nothing."`
	Plan       regionPlanCmd       `cmd:"" help:"Print what a handover would do. Changes nothing."`
	Handover   regionHandoverCmd   `cmd:"" help:"Move slots to another region, under load."`
	Failover   regionFailoverCmd   `cmd:"" help:"Take the slots of a region that is lost, from the arbiter and the target alone."`
	Watch      regionWatchCmd      `cmd:"" help:"Look whether a region is dead, from here and from the other regions; with --auto and every guard, fail over."`
	Failback   regionFailbackCmd   `cmd:"" help:"Move slots back to the region that the deployment gave them first."`
	Drill      regionDrillCmd      `cmd:"" help:"Move slots there and back again, to practise."`
	Pause      regionPauseCmd      `cmd:"" help:"Let the operation stop at its next batch."`
	Resume     regionResumeCmd     `cmd:"" help:"Go on with the operation, also after the tool was killed."`
	Abort      regionAbortCmd      `cmd:"" help:"End the operation: what is on its way goes back, what has moved stays."`
	Unstop     regionUnstopCmd     `cmd:"" help:"Let a stopped slot of another region go on, after what stopped it was repaired. Nothing of it is skipped."`
	Divergence regionDivergenceCmd `cmd:"" help:"What a lost region that is back says otherwise: a proposed settlement per transaction, and the note that it was done."`
	Settle     regionSettleCmd     `cmd:"" help:"Give up what a lost region alone had, when its disks are gone for good."`
	Restored   regionRestoredCmd   `cmd:"" help:"After the arbiter was restored from a backup: raise every epoch above any that was seen since."`
	Add        regionAddCmd        `cmd:"" help:"Add a region to a running deployment and copy the accounts to it."`
	Remove     regionRemoveCmd     `cmd:"" help:"Permanently remove a region that owns no slots."`
	CatchUp    regionCatchUpCmd    `cmd:"" help:"Copy missing accounts to a restored region, wait until it is current, and compare it with the others."`
	Verify     regionVerifyCmd     `cmd:"" help:"Write to slots of every region and read what it says of the others; exit code 1 when something is wrong."`
	History    regionHistoryCmd    `cmd:"" help:"Print every operation and the audit, whose chain is checked."`
	Policy     regionPolicyCmd     `cmd:"" help:"Show or set the requirements for a forced failover: a second admin, or a recent multi-factor login."`
	Archive    regionArchiveCmd    `cmd:"" help:"Move old operations and audit lines from the arbiter to a file."`
}

type regionInitCmd struct {
	contextFile
	dryRun
	Regions []string `help:"Regions in the order of their indexes, which never changes; new ones go to the end. Defaults to those of the file, by name." placeholder:"NAME"`
}

// Run creates the deployment: the slots are spread evenly over the regions.
func (c *regionInitCmd) Run(e *env) error { return c.with(e, c.run) }

func (c *regionInitCmd) run(e *env, o *opened) error {
	names := c.Regions
	if len(names) == 0 {
		names = o.File.Names()
	}
	if !c.DryRun {
		if err := o.Init(e.ctx, actor(c.Who), names); err != nil {
			return err
		}
		fmt.Fprintf(e.out, "the deployment has the regions %s and %d slots\n", strings.Join(names, ", "), slot.Count)
		return nil
	}
	existing, err := o.PlanInit(e.ctx, names)
	if err != nil {
		return err
	}
	if existing == nil {
		fmt.Fprintf(e.out, "there is no deployment yet; it would have the regions %s and %d slots\n", strings.Join(names, ", "), slot.Count)
	} else {
		fmt.Fprintf(e.out, "the deployment has the regions %s; it would have %s\n", strings.Join(existing, ", "), strings.Join(names, ", "))
	}
	next(e.out, c.again(names))
	return nil
}

// again is the command with everything said.
func (c *regionInitCmd) again(names []string) string {
	return "lockstep region init " + flagOf("regions", strings.Join(names, ",")) + whoFlag(c.Who) + " " + c.here()
}

type regionStatusCmd struct {
	contextFile
	Output string `help:"table or json." enum:"table,json" default:"table" short:"o"`
}

// Run shows the regions.
func (c *regionStatusCmd) Run(e *env) error { return c.reading(e, c.run) }

func (c *regionStatusCmd) run(e *env, o *opened) error {
	status, err := o.read.Status(e.ctx)
	if err != nil {
		return err
	}
	if c.Output == "json" {
		type withDrift struct {
			control.Region
			Drift control.DriftStatus `json:"drift"`
		}
		var out []withDrift
		for _, r := range status.Regions {
			out = append(out, withDrift{r, status.Drift})
		}
		return json.NewEncoder(e.out).Encode(out)
	}
	w := tabwriter.NewWriter(e.out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "REGION\tSTATE\tSLOTS\tOPEN\tEXPOSED\tLAG\tHEARD\tCOPIES LAG\tARBITER")
	for _, v := range status.Regions {
		slots := fmt.Sprint(v.Slots[slot.Active])
		for _, st := range []slot.Status{slot.Draining, slot.Sealed, slot.Taken} {
			if v.Slots[st] > 0 {
				slots += fmt.Sprintf(" +%d %s", v.Slots[st], st)
			}
		}
		if v.Forced > 0 {
			slots += fmt.Sprintf(" (%d by force)", v.Forced)
		}
		if v.Status == nil {
			fmt.Fprintf(w, "%s\t%s\t%s\t?\t?\t?\t?\t?\t?\n", v.Region, v.State, slots)
			continue
		}
		lag, heard := "", ""
		for _, or := range v.Status.Origins {
			lag += fmt.Sprintf("%s %d events %d ms ", or.Region, or.LagEvents, or.LagMillis)
			heard += fmt.Sprintf("%s %s ", or.Region, control.Age(or.HeardMillis))
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%d\t%d\t%s\t%s\t%d\t%s\n", v.Region, v.State, slots, v.Status.Open, v.Exposed(), strings.TrimSpace(lag), strings.TrimSpace(heard), v.Status.ApplyLag, control.Age(v.Status.ArbiterMillis))
	}
	if err := w.Flush(); err != nil {
		return err
	}
	printAccounts(e, status.Regions)
	fmt.Fprintln(e.out, "last drift scan:", lastScan(status.Drift))
	if len(status.Issues) > 0 {
		issue := status.Issues[0]
		issue.Action.Note = "docs/" + issue.Runbook + "; " + issue.Summary
		next(e.out, c.command(o, issue.Action))
	}
	return nil
}

func printAccounts(e *env, regions []control.Region) {
	for _, v := range regions {
		if v.Status == nil {
			continue
		}
		for _, failed := range v.FailedDependencies() {
			fmt.Fprintf(e.out, "FAILING: %s: %s\n", shown(failed.Name), shown(failed.Text))
		}
		if len(v.Blocked) > 0 {
			fmt.Fprintf(e.out, "blocked accounts in %s (docs/runbooks/handover-stuck.md): %s\n", v.Region, control.AccountList(v.Blocked))
		}
		if problems := control.IncompleteIn(v.Region, regions...); len(problems) > 0 {
			fmt.Fprintf(e.out, "incomplete accounts in %s: %s\n", v.Region, control.AccountList(problems))
		}
		if v.BlockedError != "" {
			fmt.Fprintln(e.out, "warning:", v.BlockedError)
		}
	}
}

type regionHistoryCmd struct {
	ExpectHead string `help:"Head hash that an earlier run printed. Fails if that line is gone." placeholder:"HASH"`
	contextFile
	Output string `help:"table or json." enum:"table,json" default:"table" short:"o"`
}

// Run prints the audit.
func (c *regionHistoryCmd) Run(e *env) error { return c.reading(e, c.run) }

func (c *regionHistoryCmd) run(e *env, o *opened) error {
	history, err := o.read.History(e.ctx, c.ExpectHead)
	if err != nil {
		return err
	}
	entries, chain := history.Audit, error(nil)
	if history.Problem != "" {
		chain = errors.New(history.Problem)
	}
	if c.Output == "json" {
		if err := json.NewEncoder(e.out).Encode(history); err != nil {
			return err
		}
		return chain
	}
	w := tabwriter.NewWriter(e.out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "AT\tWHO\tACT\tOPERATION\tTEXT")
	for _, en := range entries {
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\n", en.At, shown(en.Who), shown(en.Act), shown(en.Op), shown(cut(en.Text, 120)))
	}
	if err := w.Flush(); err != nil {
		return err
	}
	if chain != nil {
		return &failure{chain, "compare with the operators' own records: the audit was changed"}
	}
	fmt.Fprintf(e.out, "%d lines, the chain is whole\n", len(entries))
	if len(entries) > 0 {
		fmt.Fprintln(e.out, "head hash:", entries[len(entries)-1].Hash)
	}
	return nil
}

func lastScan(drift control.DriftStatus) string {
	line := "never"
	if drift.FinishedMillis != 0 {
		line = fmt.Sprintf("%s (%v ago)", instant(drift.FinishedMillis), time.Since(time.UnixMilli(drift.FinishedMillis)).Round(time.Second))
	}
	if drift.Paused {
		line += "; paused while slots move or recover"
	}
	return line
}
