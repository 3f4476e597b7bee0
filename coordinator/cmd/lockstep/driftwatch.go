package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/control"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/atomicfile"
	"github.com/lockstep-tx/lockstep/region/reconcile"
)

type driftWatchCmd struct {
	driftFlags
	Share  float64       `help:"Share of one core to use, above 0 and at most 1." default:"0.1"`
	Window time.Duration `help:"Span of transaction time that one scan covers." default:"1m"`
	Looks  int           `help:"Stop after this many scans. 0 means never." default:"0"`
	From   string        `help:"Start at this time (RFC 3339) instead of the checkpoint. The background rescan covers the gap. Audited." placeholder:"TIME"`
	Apply  bool          `help:"After each scan, make the repairs that drift apply would make. Repairs do not count against --share."`
	Who    string        `help:"With --apply: note for the audit log. Defaults to the local user name."`
	// Metrics is how somebody is told: nobody reads a log that says nothing for months.
	Metrics string `help:"Write metrics to this file after each scan, for a textfile collector." type:"path" placeholder:"FILE"`
}

// Run looks on and on.
func (c *driftWatchCmd) Run(e *env) error {
	if c.Share <= 0 || c.Share > 1 || c.Window <= 0 {
		return usageError{fmt.Errorf("--share and --window: got %v and %v; --share must be above 0 and at most 1, and --window must be positive", c.Share, c.Window)}
	}
	if _, err := c.from(); err != nil {
		return usageError{err}
	}
	return c.with(e, c.run)
}

// from is where it is to begin; 0: where the last look ended.
func (c *driftWatchCmd) from() (int64, error) {
	if c.From == "" {
		return 0, nil
	}
	at, err := time.Parse(time.RFC3339, c.From)
	if err != nil {
		return 0, fmt.Errorf("--from: %q is not a time such as 2026-11-24T03:00:00Z", c.From)
	}
	if at.After(time.Now()) {
		return 0, fmt.Errorf("--from: %s is in the future", c.From)
	}
	if strings.TrimSpace(c.Reason) == "" {
		return 0, errors.New("--reason: required with --from, to record in the audit log why a period is skipped")
	}
	return at.UnixMilli(), nil
}

func (c *driftWatchCmd) run(e *env, o *opened) error {
	req := control.WatchRequest{ScanRequest: c.request(), Share: c.Share, Window: c.Window, Scans: c.Looks, Repair: c.Apply}
	if from, err := c.from(); err != nil {
		return err
	} else if from > 0 {
		req.From = time.UnixMilli(from)
	}
	var failed error
	err := o.Drift().WatchDrift(e.ctx, actor(c.Who), req, func(scan control.WatchEvent) {
		c.say(e, scan.Report, scan.From.UnixMilli(), scan.To.UnixMilli(), scan.Rest)
		failed = errors.Join(failed, c.print(e, scan.New))
		for _, f := range scan.Repairs {
			fmt.Fprintf(e.err, "%s %s in %s: %s: %s\n", f.Class, f.ID, f.Region, f.Status, shown(f.Outcome))
		}
		if scan.RepairErr != nil && e.ctx.Err() == nil {
			fmt.Fprintln(e.err, "--apply:", shown(scan.RepairErr.Error()))
		}
		if err := c.count(e.ctx, o.Arbiter); err != nil { // it is written after the next look
			fmt.Fprintln(e.err, "--metrics:", shown(err.Error()))
		}
	})
	return errors.Join(err, failed)
}

// say says what was looked at. A look at what had been looked at before, and a check of whole books, are only told of where they have
// something to say.
func (c *driftWatchCmd) say(e *env, rep *reconcile.Report, from, to int64, rest time.Duration) {
	if (rep.Behind || rep.Whole) && len(rep.Findings)+len(rep.Skipped)+len(rep.PassedOver) == 0 {
		return
	}
	switch {
	case rep.Behind:
		fmt.Fprint(e.err, "again ")
	case rep.Whole:
		fmt.Fprint(e.err, "whole books, ")
	}
	fmt.Fprintf(e.err, "%s to %s, pausing %v: ", instant(from), instant(to), rest.Truncate(time.Millisecond))
	(&findingFlags{Output: "table"}).summary(&env{out: e.err}, rep)
}

// count writes the metrics.
func (c *driftWatchCmd) count(ctx context.Context, a *arbiter.Arbiter) error {
	if c.Metrics == "" {
		return nil
	}
	all, err := reconcile.List(ctx, a)
	if err != nil {
		return err
	}
	at, err := reconcile.LoadCheckpoint(ctx, a)
	if err != nil {
		return err
	}
	return atomicfile.Write(c.Metrics, 0o644, func(w io.Writer) error { return driftMetrics(w, all, at, c.Without) })
}

// driftMetrics counts what stands, whoever has found it, and says up to when everything was looked at, and where.
func driftMetrics(w io.Writer, all []reconcile.Finding, at reconcile.Checkpoint, leftOut []string) error {
	standing := map[reconcile.Status]int{}
	for i := range all {
		standing[all[i].Status]++
	}
	var b strings.Builder
	b.WriteString("# HELP lockstep_drift_findings Unresolved findings: open ones can be repaired automatically, quarantined ones need manual review.\n# TYPE lockstep_drift_findings gauge\n")
	for _, s := range []reconcile.Status{reconcile.Open, reconcile.Quarantined} { // also where there is none: an alert must end
		fmt.Fprintf(&b, "lockstep_drift_findings{status=%q} %d\n", s, standing[s])
	}
	b.WriteString("# HELP lockstep_drift_looked_seconds Transactions that finished before this Unix time have been scanned.\n# TYPE lockstep_drift_looked_seconds gauge\n")
	fmt.Fprintf(&b, "lockstep_drift_looked_seconds %d\n", at.To/1000)
	b.WriteString("# HELP lockstep_drift_second_pass_seconds Unix time at which the last complete rescan of older records began. 0 if there was none.\n# TYPE lockstep_drift_second_pass_seconds gauge\n")
	fmt.Fprintf(&b, "lockstep_drift_second_pass_seconds %d\n", at.Passed/1000)
	b.WriteString("# HELP lockstep_drift_books_seconds All accounts have been compared since this Unix time. 0 if they have not.\n# TYPE lockstep_drift_books_seconds gauge\n")
	fmt.Fprintf(&b, "lockstep_drift_books_seconds %d\n", at.Books/1000)
	if len(leftOut) > 0 {
		b.WriteString("# HELP lockstep_drift_left_out Regions that --without excludes.\n# TYPE lockstep_drift_left_out gauge\n")
	}
	for _, region := range leftOut {
		fmt.Fprintf(&b, "lockstep_drift_left_out{region=%q} 1\n", region)
	}
	_, err := io.WriteString(w, b.String())
	return err
}

func instant(ms int64) string { return time.UnixMilli(ms).UTC().Format(time.RFC3339) }

type driftDecideCmd struct {
	contextFile
	ID     string `arg:"" help:"Finding ID."`
	Accept bool   `help:"Accept the difference and change no data."`
	Repair string `help:"The repair to make: confirm or cancel (send that call to the branch's participant), or again (retry an automatic repair that failed)." placeholder:"OP"`
	Alike  bool   `help:"Apply the decision to all quarantined findings with the same class, region and participant."`
	Reason string `help:"Reason, for the audit log." required:"" placeholder:"TEXT"`
	Who    string `help:"Note for the audit log. Defaults to the local user name."`
	DryRun bool   `help:"Show what would be done and change nothing."`
}

// Run does what a person decided of a finding that has no authority.
func (c *driftDecideCmd) Run(e *env) error {
	if c.Accept == (c.Repair != "") {
		return usageError{errors.New("--accept or --repair: pass exactly one of them")}
	}
	if strings.TrimSpace(c.Reason) == "" {
		return usageError{errors.New("--reason: must not be blank")}
	}
	return c.with(e, c.run)
}

func (c *driftDecideCmd) run(e *env, o *opened) error {
	req := control.DecideRequest{ID: c.ID, Decision: c.Repair, Alike: c.Alike, Reason: c.Reason, DryRun: c.DryRun}
	if c.Accept {
		req.Decision = reconcile.Accept
	}
	result, err := o.Drift().Decide(e.ctx, actor(c.Who), req)
	switch {
	case result == nil:
		return err
	case c.DryRun:
		fmt.Fprintf(e.out, "would decide %s; possible: %v; nothing was written\n", shown(result.Description), result.Finding.Options())
		return nil
	case c.Alike:
		fmt.Fprintf(e.out, "%d of %d are decided\n", result.Done, result.Tried)
	case err == nil:
		fmt.Fprintf(e.out, "%s is %s: %s\n", c.ID, result.Finding.Status, shown(result.Finding.Outcome))
	}
	if err == nil {
		next(e.out, "lockstep drift verify "+c.here())
	}
	return err
}
