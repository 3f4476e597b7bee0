package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/control"
	"github.com/lockstep-tx/lockstep/region/reconcile"
	"github.com/lockstep-tx/lockstep/region/rowdiff"
)

type driftCmd struct {
	Run    driftRunCmd    `cmd:"" help:"Scan for drift: compare the regions' journals, and decisions with barrier rows and ledgers."`
	List   driftListCmd   `cmd:"" help:"List findings."`
	Show   driftShowCmd   `cmd:"" help:"Show one finding with its evidence."`
	Plan   driftPlanCmd   `cmd:"" help:"Show which findings apply would repair and which need manual review. Changes nothing."`
	Apply  driftApplyCmd  `cmd:"" help:"Repair the findings that have a source of truth, one at a time."`
	Decide driftDecideCmd `cmd:"" help:"Repair or accept a quarantined finding."`
	Watch  driftWatchCmd  `cmd:"" help:"Scan for drift continuously, resuming from the last checkpoint. --share limits CPU use."`
	Verify driftVerifyCmd `cmd:"" help:"Scan again. Exits with 1 if any finding is unresolved or the scan is incomplete. With --strict, also if it is LIMITED."`
}

// findingFlags are those of every command that shows findings.
type findingFlags struct {
	contextFile
	Output string `help:"Output format: table or json (one finding per line)." enum:"table,json" default:"table" short:"o"`
}

// driftFlags are those of a look.
type driftFlags struct {
	findingFlags
	Since  time.Duration `help:"Scan transactions that finished within this time." default:"1h"`
	Settle time.Duration `help:"Skip transactions that finished less than this long ago. The next scan covers them." default:"1s"`
	// StaleAfter bounds what is called on its way.
	StaleAfter time.Duration `help:"Report events that have not replicated after this time. 0 disables this." default:"10m"`
	Without    []string      `help:"Exclude these failed regions and compare the others. Audited." placeholder:"REGION"`
	Reason     string        `help:"Reason for --without or --from, for the audit log." placeholder:"TEXT"`

	ExcludeParticipant []string `help:"Do not compare these participants. Use it for those that expose no barrier rows, which otherwise fail drift verify." placeholder:"NAME"`

	incremental bool
}

// Validate is kong's.
func (c *driftFlags) Validate() error {
	if len(c.Without) > 0 && strings.TrimSpace(c.Reason) == "" {
		return errors.New("--reason: required with --without, to record in the audit log why a region is excluded")
	}
	return nil
}

// request is the scan that the flags describe.
func (c *driftFlags) request() control.ScanRequest {
	return control.ScanRequest{SinceMillis: c.Since.Milliseconds(), SettleMillis: c.Settle.Milliseconds(), StaleAfterMillis: c.StaleAfter.Milliseconds(),
		Without: c.Without, Reason: c.Reason, ExcludeParticipant: c.ExcludeParticipant, Incremental: c.incremental}
}

// look detects and writes down what it found.
func (c *driftFlags) look(e *env, o *opened) (*control.Scan, error) {
	scan, err := o.Drift().Scan(e.ctx, actor(""), c.request())
	if err != nil {
		return nil, err
	}
	for _, f := range scan.Ended {
		fmt.Fprintf(e.err, "%s %s in %s is resolved: %s\n", f.Class, f.ID, f.Region, f.Outcome)
	}
	return scan, nil
}

func (c *findingFlags) print(e *env, list []reconcile.Finding) error {
	if c.Output == "json" {
		enc := json.NewEncoder(e.out)
		for i := range list {
			if err := enc.Encode(&list[i]); err != nil {
				return err
			}
		}
		return nil
	}
	if len(list) == 0 {
		return nil
	}
	w := tabwriter.NewWriter(e.out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "ID\tCLASS\tSTATUS\tREGION\tWHAT\tTEXT")
	for _, f := range list {
		what := f.Gid
		if f.Branch != "" {
			what += "/" + f.Branch
		}
		if f.Account != "" {
			what = strings.TrimSpace(f.Account + " " + what)
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\n", f.ID, f.Class, f.Status, f.Region, shown(what), shown(f.Describe()))
	}
	return w.Flush()
}

// notes returns the writer for everything but findings.
func (c *findingFlags) notes(e *env) io.Writer {
	if c.Output == "json" {
		return e.err // the output is findings alone
	}
	return e.out
}

// summary says what was looked at, so that nothing found is not taken for nothing looked at.
func (c *findingFlags) summary(e *env, rep *reconcile.Report) {
	w := c.notes(e)
	fmt.Fprintf(w, "compared %d chains (%d in flight), %d transactions, %d branches and %d participant ledgers; %d in flight; %d bytes exchanged; %d findings\n",
		rep.Chains, rep.ChainsMoving, rep.Transactions, rep.Branches, rep.Books, rep.Open, rep.Bytes, len(rep.Findings))
	if rep.Accounts > 0 {
		fmt.Fprintf(w, "replicated accounts: %d\n", rep.Accounts)
	}
	for _, s := range rep.LeftOut {
		fmt.Fprintf(w, "LEFT OUT: region %s, because of --without\n", shown(s))
	}
	for _, s := range rep.PassedOver {
		fmt.Fprintln(w, "PASSED OVER:", shown(s))
	}
	for _, s := range rep.Partial {
		fmt.Fprintln(w, "LIMITED:", shown(s))
	}
	for _, s := range rep.Unread {
		fmt.Fprintln(w, "NOT READABLE:", shown(s))
	}
	for _, s := range rep.Skipped {
		fmt.Fprintln(w, "NOT COMPARED:", shown(s))
	}
}

// found looks and says what was found.
func (c *driftFlags) found(e *env, o *opened) (*reconcile.Report, error) {
	rep, err := c.look(e, o)
	if err != nil {
		return nil, err
	}
	if err := c.print(e, rep.Findings); err != nil {
		return nil, err
	}
	c.summary(e, rep.Report)
	return rep.Report, nil
}

type driftRunCmd struct {
	driftFlags
	Incremental bool `help:"Compare only the replicated accounts that changed within --since, and skip their invariants."`
}

// Run looks for drift.
func (c *driftRunCmd) Run(e *env) error { return c.with(e, c.run) }

func (c *driftRunCmd) run(e *env, o *opened) error {
	c.incremental = c.Incremental
	rep, err := c.found(e, o)
	if err != nil || c.Output != "table" {
		return err
	}
	unresolved, err := o.Drift().Findings(e.ctx, false)
	if err != nil {
		return fmt.Errorf("list the unresolved findings: %w", err)
	}
	reported := map[string]bool{}
	for _, f := range rep.Findings {
		reported[f.ID] = true
	}
	earlier := slices.DeleteFunc(unresolved, func(f reconcile.Finding) bool { return reported[f.ID] })
	if len(earlier) > 0 {
		fmt.Fprintf(e.out, "unresolved findings from other scans: %d\n", len(earlier))
	}
	if len(rep.Findings)+len(earlier) > 0 {
		fmt.Fprintln(e.out, "next: lockstep drift plan", c.here())
	}
	return nil
}

type driftListCmd struct {
	findingFlags
	All bool `help:"Include repaired findings."`
}

// Run lists findings.
func (c *driftListCmd) Run(e *env) error { return c.reading(e, c.run) }

func (c *driftListCmd) run(e *env, o *opened) error {
	list, err := o.read.Findings(e.ctx, c.All)
	if err != nil {
		return err
	}
	if len(list) == 0 && c.Output == "table" {
		fmt.Fprintln(e.out, "no finding is open; run lockstep drift run to scan for new ones")
	}
	return c.print(e, list)
}

type driftShowCmd struct {
	contextFile
	ID string `arg:"" help:"Finding ID."`
}

// Run shows a finding.
func (c *driftShowCmd) Run(e *env) error { return c.reading(e, c.run) }

func (c *driftShowCmd) run(e *env, o *opened) error {
	all, err := o.read.Findings(e.ctx, true)
	if err != nil {
		return err
	}
	f, err := control.FindFinding(all, c.ID)
	if err != nil {
		return err
	}
	return printer{w: e.out}.object(f)
}

type driftPlanCmd struct{ findingFlags }

// Run prints what would be repaired.
func (c *driftPlanCmd) Run(e *env) error { return c.reading(e, c.run) }

func (c *driftPlanCmd) run(e *env, o *opened) error {
	all, err := o.read.Findings(e.ctx, true)
	if err != nil {
		return err
	}
	plan := reconcile.Plan(all)
	if c.Output == "json" {
		return c.print(e, plan)
	}
	if len(plan) == 0 {
		fmt.Fprintln(e.out, "nothing to repair")
	}
	for _, f := range plan {
		fmt.Fprintf(e.out, "%s %s in %s: %s\n", f.ID, f.Class, f.Region, f.Repair)
		if len(f.Differences) > 0 {
			fmt.Fprintf(e.out, "    %s\n", shown(strings.TrimSpace(f.Account+" "+f.Gid)+" ["+rowdiff.Join(f.Differences)+"]"))
		}
	}
	for _, f := range all {
		switch {
		case f.Status == reconcile.Quarantined:
			fmt.Fprintf(e.out, "%s %s in %s: QUARANTINED, needs manual review: %s\n", f.ID, f.Class, f.Region, shown(f.Describe()))
		case f.Rest != "" && f.Stands():
			fmt.Fprintf(e.out, "%s %s in %s: NOT LISTED individually until the others are repaired or decided: %s\n", f.ID, f.Class, f.Region, shown(f.Describe()))
		}
	}
	if len(plan) > 0 {
		fmt.Fprintln(e.out, "next: lockstep drift apply", c.here())
	}
	return nil
}

type driftApplyCmd struct {
	findingFlags
	Who   string        `help:"Note for the audit log. Defaults to the local user name."`
	Pause time.Duration `help:"Pause between repairs." default:"0s"`
}

// Run repairs.
func (c *driftApplyCmd) Run(e *env) error { return c.with(e, c.run) }

func (c *driftApplyCmd) run(e *env, o *opened) error {
	done, failed := o.Drift().Repair(e.ctx, actor(c.Who), control.RepairRequest{PauseMillis: c.Pause.Milliseconds()})
	if err := c.print(e, done); err != nil {
		return errors.Join(failed, err)
	}
	if failed != nil {
		return failed
	}
	if c.Output == "table" {
		done = slices.DeleteFunc(done, func(f reconcile.Finding) bool { return f.Rest != "" })
		fmt.Fprintf(e.out, "%d repaired\nnext: lockstep drift verify %s\n", len(done), c.here())
	}
	return nil
}

type driftVerifyCmd struct {
	driftFlags
	RegisteredOnly bool `help:"Pass even if transactions used unregistered participants, which cannot be compared."`
	Strict         bool `help:"Also fail if any data is LIMITED or LEFT OUT, such as an account that stays busy or an excluded participant."`
}

// Run looks again.
func (c *driftVerifyCmd) Run(e *env) error { return c.with(e, c.run) }

// run counts what stands, and not only what this look has found: what an earlier look found may be older than this one reaches.
func (c *driftVerifyCmd) run(e *env, o *opened) error {
	scan, err := c.look(e, o)
	if err != nil {
		return err
	}
	list, err := o.Drift().Findings(e.ctx, false)
	if err != nil {
		return err
	}
	if err := c.print(e, list); err != nil {
		return err
	}
	c.summary(e, scan.Report)
	if err := scan.Verdict(list); err != nil {
		return err
	}
	if c.Strict {
		if err := scan.RequireComplete(); err != nil {
			return err
		}
	}
	var except []string
	if len(scan.Excluded()) > 0 {
		except = append(except, "the limited or left-out data above (--strict fails for that)")
	}
	if scan.Open > 0 {
		except = append(except, fmt.Sprintf("%d records or postings in flight", scan.Open))
	}
	if c.RegisteredOnly {
		except = append(except, "any unregistered participants")
	} else if err := o.Drift().CheckRegistered(e.ctx, scan); err != nil {
		return err
	}
	verdict := "verified"
	if len(except) > 0 {
		verdict += ", except " + strings.Join(except, ", and ")
	}
	_, err = fmt.Fprintln(c.notes(e), verdict)
	return err
}
