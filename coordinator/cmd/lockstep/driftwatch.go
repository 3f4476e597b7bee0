package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/reconcile"
)

type driftWatchCmd struct {
	driftFlags
	Share  float64       `help:"Share of one core that it uses, above 0 and at most 1: it rests after each look." default:"0.1"`
	Window time.Duration `help:"How much time of transactions one look has." default:"1m"`
	Looks  int           `help:"Stop after so many looks; 0 never." default:"0"`
	From   string        `help:"Begin here (RFC 3339) instead of where the last look ended: what lies between is left to the second pass. Audited." placeholder:"TIME"`
	Apply  bool          `help:"After each look, repair what has an authority, as drift apply does; the rest waits for a person. Repairs come on top of --share."`
	Who    string        `help:"With --apply: who does it, for the audit. Defaults to the user."`
	// Metrics is how somebody is told: nobody reads a log that says nothing for months.
	Metrics string `help:"File to write metrics to after each look, for a textfile collector." type:"path" placeholder:"FILE"`
}

// Repairs that fail are tried again after a wait that doubles: each try leaves two lines in the audit, and a participant may be gone for
// a night. What is found anew does not wait.
const repairWaitMin, repairWaitMax = 5 * time.Second, time.Hour

// Run looks on and on.
func (c *driftWatchCmd) Run(e *env) error {
	if c.Share <= 0 || c.Share > 1 || c.Window <= 0 {
		return usageError{fmt.Errorf("--share and --window: %v of one core and %v; above 0 and at most 1, and longer than nothing", c.Share, c.Window)}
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
		return 0, fmt.Errorf("--from: %q: a time such as 2026-11-24T03:00:00Z belongs there", c.From)
	}
	if at.After(time.Now()) {
		return 0, fmt.Errorf("--from: %s is in the future", c.From)
	}
	if strings.TrimSpace(c.Reason) == "" {
		return 0, errors.New("--reason: it says nothing; with --from it says in the audit why a time is not looked at")
	}
	return at.UnixMilli(), nil
}

func (c *driftWatchCmd) run(e *env, o *opened) error {
	r, err := c.looker(e, o)
	if err == nil {
		err = c.leaveOut(e, o, "drift watch")
	}
	if err != nil {
		return err
	}
	from, err := c.from()
	if err != nil {
		return err
	}
	if from > 0 {
		what := fmt.Sprintf("from %s: %s", instant(from), c.Reason)
		if err := o.audited(e.ctx, "", "drift watch", what, func() error { return reconcile.ResetCheckpoint(e.ctx, o.arbiter, from) }); err != nil {
			return err
		}
	}
	renew := func(context.Context) (*reconcile.Reconciler, error) { return c.looker(e, o) }
	w := &reconcile.Watch{Rec: r, Renew: renew, Arbiter: o.arbiter, Share: c.Share, Window: c.Window, Settle: c.Settle, From: time.Now().Add(-c.Since).UnixMilli()}
	seen := map[string]bool{}
	var failed error
	wait, again := repairWaitMin, time.Time{}
	w.Looked = func(rep *reconcile.Report, from, to int64, rest time.Duration) {
		c.say(e, rep, from, to, rest)
		var fresh []reconcile.Finding
		for _, f := range rep.Findings {
			if !seen[f.ID] {
				seen[f.ID], fresh = true, append(fresh, f)
			}
		}
		failed = errors.Join(failed, c.print(e, fresh))
		if c.Apply && (len(fresh) > 0 || time.Now().After(again)) {
			if c.repair(e, o, w.Rec) {
				wait, again = repairWaitMin, time.Time{}
			} else {
				wait, again = min(2*wait, repairWaitMax), time.Now().Add(wait)
			}
		}
		if err := c.count(e.ctx, o.arbiter); err != nil { // it is written after the next look
			fmt.Fprintln(e.err, "--metrics:", shown(err.Error()))
		}
	}
	err = w.Run(e.ctx, c.Looks)
	if errors.Is(err, context.Canceled) {
		err = nil // told to stop
	}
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
	fmt.Fprintf(e.err, "%s to %s, rests %v: ", instant(from), instant(to), rest.Truncate(time.Millisecond))
	(&findingFlags{Output: "table"}).summary(&env{out: e.err}, rep)
}

// repair repairs what stands, and says what came of it; false: some of it is to be tried again, until it is refused for good.
func (c *driftWatchCmd) repair(e *env, o *opened, r *reconcile.Reconciler) bool {
	tried, err := repairAll(e.ctx, o.arbiter, r, whoOr(c.Who), 0)
	for _, f := range tried {
		fmt.Fprintf(e.err, "%s %s in %s: %s: %s\n", f.Class, f.ID, f.Region, f.Status, shown(f.Outcome))
	}
	if err != nil && e.ctx.Err() == nil {
		fmt.Fprintln(e.err, "--apply:", shown(err.Error()))
	}
	return err == nil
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
	return writeWhole(c.Metrics, func(w io.Writer) error { return driftMetrics(w, all, at, c.Without) })
}

// driftMetrics counts what stands, whoever has found it, and says up to when everything was looked at, and where.
func driftMetrics(w io.Writer, all []reconcile.Finding, at reconcile.Checkpoint, leftOut []string) error {
	standing := map[reconcile.Status]int{}
	for i := range all {
		standing[all[i].Status]++
	}
	var b strings.Builder
	b.WriteString("# HELP lockstep_drift_findings Findings that stand: open ones have a repair, quarantined ones wait for a person.\n# TYPE lockstep_drift_findings gauge\n")
	for _, s := range []reconcile.Status{reconcile.Open, reconcile.Quarantined} { // also where there is none: an alert must end
		fmt.Fprintf(&b, "lockstep_drift_findings{status=%q} %d\n", s, standing[s])
	}
	b.WriteString("# HELP lockstep_drift_looked_seconds What finished before it was looked at, unix.\n# TYPE lockstep_drift_looked_seconds gauge\n")
	fmt.Fprintf(&b, "lockstep_drift_looked_seconds %d\n", at.To/1000)
	b.WriteString("# HELP lockstep_drift_second_pass_seconds When the last whole second pass began, unix: what was damaged before was found. 0: none has ended.\n# TYPE lockstep_drift_second_pass_seconds gauge\n")
	fmt.Fprintf(&b, "lockstep_drift_second_pass_seconds %d\n", at.Passed/1000)
	b.WriteString("# HELP lockstep_drift_books_seconds Since when the whole books of every participant were checked, unix: accounts that differed then were found. 0: not all were.\n# TYPE lockstep_drift_books_seconds gauge\n")
	fmt.Fprintf(&b, "lockstep_drift_books_seconds %d\n", at.Books/1000)
	if len(leftOut) > 0 {
		b.WriteString("# HELP lockstep_drift_left_out Regions that are not compared, as --without says.\n# TYPE lockstep_drift_left_out gauge\n")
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
	ID     string `arg:"" help:"Id of the finding."`
	Accept bool   `help:"It stays as it is."`
	Repair string `help:"End the branch so at its participant: confirm or cancel. Or again: try the repair that was given up once more." placeholder:"OP"`
	Alike  bool   `help:"Decide the same of all that wait, of its class and at its participant: after a restore there is a finding for every branch."`
	Reason string `help:"Why, for the audit." required:"" placeholder:"TEXT"`
	Who    string `help:"Who decides, for the audit. Defaults to the user."`
	DryRun bool   `help:"Say what would be done, and do nothing."`
}

// Run does what a person decided of a finding that has no authority.
func (c *driftDecideCmd) Run(e *env) error {
	if c.Accept == (c.Repair != "") {
		return usageError{errors.New("--accept or --repair: one of them, to say what is decided")}
	}
	if strings.TrimSpace(c.Reason) == "" {
		return usageError{errors.New("--reason: it says nothing")}
	}
	return c.with(e, c.run)
}

func (c *driftDecideCmd) run(e *env, o *opened) error {
	r, err := c.reconciler(e, o)
	if err != nil {
		return err
	}
	all, err := reconcile.List(e.ctx, o.arbiter)
	if err != nil {
		return err
	}
	d := reconcile.Decision{What: c.Repair, Reason: c.Reason, Who: whoOr(c.Who), At: time.Now().UnixMilli()}
	if c.Accept {
		d.What = reconcile.Accept
	}
	for i := range all {
		f := &all[i]
		if f.ID != c.ID {
			continue
		}
		if err := f.Allows(d.What); err != nil && c.DryRun { // a real one is refused in the audit
			return &failure{err, fmt.Sprintf("lockstep drift show %s %s", c.ID, c.here())}
		}
		if c.Alike {
			return c.alike(e, o, r, f, f.Alike(all, d.What), d)
		}
		what := fmt.Sprintf("%s %s in %s: %s: %s: %s", f.Class, f.ID, f.Region, d.What, c.Reason, cut(f.Text, 200))
		if c.DryRun {
			fmt.Fprintf(e.out, "would decide %s; possible: %v; nothing was written\n", shown(what), f.Options())
			return nil
		}
		if err := o.audited(e.ctx, c.Who, "drift decide", what, func() error { return r.Decide(e.ctx, o.arbiter, f, d) }); err != nil {
			return &failure{err, fmt.Sprintf("lockstep drift show %s %s", c.ID, c.here())}
		}
		fmt.Fprintf(e.out, "%s is %s: %s\n", f.ID, f.Status, shown(f.Outcome))
		next(e.out, "lockstep drift verify "+c.here())
		return nil
	}
	return &failure{fmt.Errorf("no finding %q", c.ID), "lockstep drift list --all " + c.here()}
}
