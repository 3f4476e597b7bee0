package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/control"
	"github.com/lockstep-tx/lockstep/coordinator/internal/health"
	"github.com/lockstep-tx/lockstep/region/slot"
)

type regionCmd struct {
	Status  regionStatusCmd  `cmd:"" group:"Check the regions:" help:"Show each region's health, slots and lag, up to when the data is verified, and each problem with its runbook."`
	Verify  regionVerifyCmd  `cmd:"" group:"Check the regions:" help:"Run test transactions in every region and check replication. Exits with 1 if a check fails."`
	History regionHistoryCmd `cmd:"" group:"Check the regions:" help:"Print all operations and the audit log, and verify its hash chain."`

	Drain       regionDrainCmd       `cmd:"" group:"Steer --survive region:" help:"Hand a region's slots over for maintenance, and keep it empty until region return."`
	Return      regionReturnCmd      `cmd:"" group:"Steer --survive region:" help:"End a drain, or the long wait after a relapse, so that a region gets its slots back."`
	Automation  regionAutomationCmd  `cmd:"" group:"Steer --survive region:" help:"Turn automatic failovers, recoveries and failbacks on or off."`
	ChooseTopic regionChooseTopicCmd `cmd:"" group:"Steer --survive region:" help:"Give one region's subscribers of a regional DTM topic to all regions. The other regions' lists are discarded."`

	Failover   regionFailoverCmd   `cmd:"" group:"Respond to a failed region:" help:"Force a failed region's slots over to another region. Only the arbiter and the target must be reachable. With --survive region it loses nothing. Otherwise unreplicated regional transactions may be lost or left in doubt."`
	Watch      regionWatchCmd      `cmd:"" group:"Respond to a failed region:" help:"Check whether a region has failed, from here and from the other regions. With --auto, fence it and fail over if every safety check passes."`
	AtRisk     regionAtRiskCmd     `cmd:"" group:"Respond to a failed region:" help:"Show or change what a failed region's accounts may spend until it has recovered."`
	Recover    regionRecoverCmd    `cmd:"" group:"Respond to a failed region:" help:"After you have restarted a failed region: post its unreplicated transactions, let it catch up, compare the regions and fail back. Repeat the command to resume."`
	Divergence regionDivergenceCmd `cmd:"" group:"Respond to a failed region:" help:"Find and correct the transactions whose outcome differs between a failed region and the new owner."`
	Abandon    regionSettleCmd     `cmd:"" group:"Respond to a failed region:" help:"Give up a failed region's unreplicated transactions, when its disks cannot be recovered. This cannot be undone."`
	CatchUp    regionCatchUpCmd    `cmd:"" group:"Respond to a failed region:" help:"Copy missing accounts to a restored region, wait until it is current, and compare it with the others. The command region recover includes this step."`
	WaiveHolds regionWaiveHoldsCmd `cmd:"" group:"Respond to a failed region:" help:"Let failed-over accounts spend although a surviving coordinator has not reported its holds. They may then spend reserved money. Prefer to restore that coordinator, or to fail its region over too."`
	Unstop     regionUnstopCmd     `cmd:"" group:"Resume after a repair:" help:"Resume replication of a stopped slot after you have repaired the cause. No event is skipped."`
	Restored   regionRestoredCmd   `cmd:"" group:"Resume after a repair:" help:"After restoring the arbiter from a backup, raise every epoch above those used since the backup."`

	ConfirmMoved regionConfirmMovedCmd `cmd:"" group:"Resume after a repair:" help:"Confirm that the original of a moved etcd has stopped, so that its coordinator starts."`
	LiftBound    regionLiftBoundCmd    `cmd:"" group:"Resume after a repair:" help:"Let a region exceed --max-unreplicated-age for a while. It needs no restart and no arbiter. A failover could then lose more."`

	Preflight regionPreflightCmd `cmd:"" group:"Move slots between running regions:" help:"Check whether slots can be moved, and exit with 1 if not. Changes nothing."`
	Plan      regionPlanCmd      `cmd:"" group:"Move slots between running regions:" help:"Print what a handover would do. Changes nothing."`
	Handover  regionHandoverCmd  `cmd:"" group:"Move slots between running regions:" help:"Move slots to another region while both are running. No transaction is lost."`
	Failback  regionFailbackCmd  `cmd:"" group:"Move slots between running regions:" help:"Move slots back to their original region."`
	Drill     regionDrillCmd     `cmd:"" group:"Move slots between running regions:" help:"Rehearse a move: hand slots over and back again."`
	Pause     regionPauseCmd     `cmd:"" group:"Move slots between running regions:" help:"Pause the current operation before its next batch."`
	Resume    regionResumeCmd    `cmd:"" group:"Move slots between running regions:" help:"Resume a paused or interrupted operation."`
	Abort     regionAbortCmd     `cmd:"" group:"Move slots between running regions:" help:"Abort the current operation. The batch in progress is rolled back, and completed batches stay moved."`

	Init          regionInitCmd          `cmd:"" group:"Set up and change the regions:" help:"Create the deployment in the arbiter, with its regions and their initial slots."`
	Add           regionAddCmd           `cmd:"" group:"Set up and change the regions:" help:"Add a region to a running deployment and copy the accounts to it."`
	Remove        regionRemoveCmd        `cmd:"" group:"Set up and change the regions:" help:"Permanently remove a region that owns no slots."`
	Policy        regionPolicyCmd        `cmd:"" group:"Set up and change the regions:" help:"Show or set the requirements for a forced failover: a second admin, or a recent multi-factor login."`
	Archive       regionArchiveCmd       `cmd:"" group:"Set up and change the regions:" help:"Move old operations and audit lines from the arbiter to a file."`
	UpgradeFormat regionUpgradeFormatCmd `cmd:"" group:"Set up and change the regions:" help:"Switch an upgraded deployment to the newest record format, which compresses records and lets sagas, workflows, XA and topics survive a region. Older releases cannot read it."`

	// Settle is the released name of Abandon.
	Settle regionSettleCmd `cmd:"" hidden:"" help:"The older name of region abandon."`
}

type regionInitCmd struct {
	contextFile
	dryRun
	Regions []string `help:"Regions in index order, which is permanent. Defaults to the regions in the file, sorted by name." placeholder:"NAME"`
	Once    string   `help:"For automation: leave an existing deployment unchanged, and refuse to create one if the etcd in this coordinator configuration already belongs to one." placeholder:"FILE"`
}

// Run creates the deployment: the slots are spread evenly over the regions.
func (c *regionInitCmd) Run(e *env) error { return c.with(e, c.run) }

func (c *regionInitCmd) run(e *env, o *opened) error {
	if done, err := c.alreadyInitialised(e, o); done || err != nil {
		return err
	}
	names := c.Regions
	if len(names) == 0 {
		names = o.File.Names()
	}
	if !c.DryRun {
		if err := o.Membership().Init(e.ctx, actor(c.Who), names); err != nil {
			return err
		}
		fmt.Fprintf(e.out, "the deployment has the regions %s and %d slots\n", strings.Join(names, ", "), slot.Count)
		return nil
	}
	existing, err := o.Membership().PlanInit(e.ctx, names)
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
	Check  bool   `help:"Exit with 1 if anything needs action, including verification that is missing or too old."`
	Output string `help:"Output format: table or json." enum:"table,json" default:"table" short:"o"`
}

func (c *regionStatusCmd) print(e *env, o *opened, status *control.Status) error {
	if status.Verdict.Level == "" { // An older coordinator has answered.
		status.Verdict = control.VerdictOf(status, time.Now())
	}
	if c.Output == "json" {
		type withDrift struct {
			control.Region
			Drift    control.DriftStatus `json:"drift"`
			Arbiter  []health.Component  `json:"arbiter,omitempty"`
			Issues   []control.Issue     `json:"issues"`
			Survival *control.Survival   `json:"survival,omitempty"`
			Verdict  control.Verdict     `json:"verdict"`
		}
		var out []withDrift
		for _, r := range status.Regions {
			out = append(out, withDrift{r, status.Drift, status.Arbiter, status.Issues, status.Survival, status.Verdict})
		}
		return json.NewEncoder(e.out).Encode(out)
	}
	if err := errors.Join(c.printVerdict(e, o, status.Verdict), c.printIssues(e, o, status.Issues)); err != nil {
		return err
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
			if arbiterFailure(status) != nil {
				slots = "?"
			}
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
	if err := printHealth(e, status); err != nil {
		return err
	}
	if arbiterFailure(status) != nil {
		return printSurvival(e, status.Survival)
	}
	printAccounts(e, status.Regions)
	printRetention(e.out, status.Regions)
	if err := errors.Join(printSurvival(e, status.Survival), printLastScans(e, status), printVerification(e, status.Drift)); err != nil {
		return err
	}
	for _, pass := range status.Drift.Passes {
		fmt.Fprintf(e.out, "drift pass over %s: %s\n", shown(pass.Participant), passProgress(pass))
	}
	if len(status.Issues) > 0 {
		issue := status.Issues[0]
		note := "docs/" + issue.Runbook + "; " + issue.Summary
		if issue.Action.Note != "" {
			note += "; " + issue.Action.Note
		}
		issue.Action.Note = note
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
		if len(v.Waiting) > 0 {
			fmt.Fprintf(e.out, "waiting rows in %s (docs/reference/sidecar-tables.md#waiting-rows): %s\n", v.Region, control.AccountList(v.Waiting))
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
	ExpectHead string `help:"Head hash that an earlier run printed. The command fails if the audit log no longer has that entry." placeholder:"HASH"`
	contextFile
	Output string `help:"Output format: table or json." enum:"table,json" default:"table" short:"o"`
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
		return &failure{chain, "compare it with your own records: the audit log was altered"}
	}
	fmt.Fprintf(e.out, "%d lines, the hash chain is intact\n", len(entries))
	if len(entries) > 0 {
		fmt.Fprintln(e.out, "head hash:", entries[len(entries)-1].Hash)
	}
	return nil
}

func passProgress(pass control.DriftPass) string {
	line := fmt.Sprintf("%d of %d accounts, period %v", pass.Compared, pass.Total, time.Duration(pass.PeriodMillis)*time.Millisecond)
	if pass.CoveredMillis != 0 {
		line += "; all compared since " + instant(pass.CoveredMillis)
	}
	if pass.Overdue {
		line += "; OVERDUE"
	}
	return line
}
