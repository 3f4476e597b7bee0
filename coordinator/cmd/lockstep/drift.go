package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/lockstep-tx/lockstep/region/failover/conduct"
	"github.com/lockstep-tx/lockstep/region/reconcile"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

type driftCmd struct {
	Run    driftRunCmd    `cmd:"" help:"Look for records that disagree: between the regions' journals, and between decisions, barriers and books."`
	List   driftListCmd   `cmd:"" help:"List what was found."`
	Show   driftShowCmd   `cmd:"" help:"Show one finding with its evidence."`
	Plan   driftPlanCmd   `cmd:"" help:"Print what apply would repair, and what it leaves to a person. Changes nothing."`
	Apply  driftApplyCmd  `cmd:"" help:"Repair what has an authority, one after the other."`
	Decide driftDecideCmd `cmd:"" help:"Decide what a person must: of a finding that is quarantined."`
	Watch  driftWatchCmd  `cmd:"" help:"Look on and on with a share of one core, from where the last look ended."`
	Verify driftVerifyCmd `cmd:"" help:"Look again; exit code 1 while a finding stands, whenever it was found, or something cannot be looked at."`
}

// findingFlags are those of every command that shows findings.
type findingFlags struct {
	contextFile
	Output string `help:"table or json (one finding a line)." enum:"table,json" default:"table" short:"o"`
}

// driftFlags are those of a look.
type driftFlags struct {
	findingFlags
	Since  time.Duration `help:"How far back: transactions that finished in this time." default:"1h"`
	Settle time.Duration `help:"What finished within this last time is left for the next look." default:"1s"`
	// StaleAfter bounds what is called on its way.
	StaleAfter time.Duration `help:"What is on its way to another region for longer is a finding; 0 never." default:"10m"`
	Without    []string      `help:"Regions that are lost for good: they are left out, and the others are compared. Audited." placeholder:"REGION"`
	Reason     string        `help:"With --without (and --from): why, for the audit." placeholder:"TEXT"`

	ExcludeParticipant []string `help:"Do not compare these participants. Use it for those that expose no barrier rows, which otherwise fail drift verify." placeholder:"NAME"`
}

// Validate is kong's.
func (c *driftFlags) Validate() error {
	if len(c.Without) > 0 && strings.TrimSpace(c.Reason) == "" {
		return errors.New("--reason: it says nothing; with --without it says in the audit why a region is not asked")
	}
	return nil
}

// looker makes what looks, as the flags say.
func (c *driftFlags) looker(e *env, o *opened) (*reconcile.Reconciler, error) {
	r, err := c.reconciler(e, o)
	if err != nil {
		return nil, err
	}
	r.StaleAfter, r.Excluded = c.StaleAfter, c.ExcludeParticipant
	for _, name := range r.Excluded {
		if r.Table.Named(name) == nil {
			return nil, usageError{fmt.Errorf("--exclude-participant: %q is not registered", name)}
		}
	}
	if len(c.Without) > 0 {
		if err := r.LeaveOut(c.Without...); err != nil {
			return nil, usageError{fmt.Errorf("--without: %w", err)}
		}
	}
	return r, nil
}

// leaveOut writes into the audit which regions are not asked.
func (c *driftFlags) leaveOut(e *env, o *opened, act string) error {
	if len(c.Without) == 0 {
		return nil
	}
	return o.audited(e.ctx, "", act, fmt.Sprintf("without %s: %s", strings.Join(c.Without, ", "), c.Reason), func() error { return nil })
}

// Get is reconcile.Asker's.
func (a *asker) Get(ctx context.Context, region, path string) ([]byte, error) {
	return a.askInTurn(ctx, region, http.MethodGet, path, nil)
}

// Post is reconcile.Asker's.
func (a *asker) Post(ctx context.Context, region, path string, body []byte) ([]byte, error) {
	return a.askInTurn(ctx, region, http.MethodPost, path, body)
}

// reconciler makes what compares and repairs.
func (c *contextFile) reconciler(e *env, o *opened) (*reconcile.Reconciler, error) {
	ctx, cancel := c.within(e.ctx)
	defer cancel()
	dep, err := o.arbiter.Deployment(ctx)
	if err != nil {
		return nil, err
	}
	owners, err := o.arbiter.Owners(ctx)
	if err != nil {
		return nil, err
	}
	table, err := registry.Load(ctx, o.arbiter)
	if err != nil {
		return nil, err
	}
	a := c.asker(e, o)
	a.client.Timeout, a.most = time.Minute, mostDriftBytes
	con := &conduct.Conductor{Arbiter: o.arbiter, Who: whoOr("")}
	over := func(ctx context.Context, text, id string) error {
		return con.Audit(ctx, "drift over", text, id, time.Now())
	}
	readOwners := func(ctx context.Context) (*slot.Map, error) {
		ctx, cancel := c.within(ctx)
		defer cancel()
		return o.arbiter.Owners(ctx)
	}
	return &reconcile.Reconciler{ReadOwners: readOwners, Ask: a, HTTP: o.participants(30 * time.Second), Regions: dep.Regions, Table: table, Owners: owners, Audit: over}, nil
}

// look detects and writes down what it found.
func (c *driftFlags) look(e *env, o *opened) (*reconcile.Report, error) {
	r, err := c.looker(e, o)
	if err == nil {
		err = c.leaveOut(e, o, "drift look")
	}
	if err != nil {
		return nil, err
	}
	now := time.Now()
	rep, err := r.Detect(e.ctx, now.Add(-c.Since).UnixMilli(), now.Add(-c.Settle).UnixMilli())
	if err != nil {
		return rep, err
	}
	if rep.Findings, err = reconcile.Save(e.ctx, o.arbiter, rep.Findings, now); err != nil {
		return rep, err
	}
	ended, err := r.Ended(e.ctx, o.arbiter, time.Now())
	for _, f := range ended {
		fmt.Fprintf(e.err, "%s %s in %s is over: %s\n", f.Class, f.ID, f.Region, f.Outcome)
	}
	if err != nil {
		rep.Skipped = append(rep.Skipped, "what may have ended by itself: "+err.Error())
	}
	return rep, nil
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
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\n", f.ID, f.Class, f.Status, f.Region, shown(what), shown(f.Text))
	}
	return w.Flush()
}

// summary says what was looked at, so that nothing found is not taken for nothing looked at.
func (c *findingFlags) summary(e *env, rep *reconcile.Report) {
	w := e.out
	if c.Output == "json" {
		w = e.err // the output is findings alone
	}
	fmt.Fprintf(w, "compared %d chains (%d on their way), %d transactions, %d branches and %d participants' books; %d on their way; %d bytes exchanged; %d findings\n",
		rep.Chains, rep.ChainsMoving, rep.Transactions, rep.Branches, rep.Books, rep.Open, rep.Bytes, len(rep.Findings))
	for _, s := range rep.LeftOut {
		fmt.Fprintf(w, "LEFT OUT: region %s, as --without says\n", shown(s))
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
	c.summary(e, rep)
	return rep, nil
}

type driftRunCmd struct{ driftFlags }

// Run looks for drift.
func (c *driftRunCmd) Run(e *env) error { return c.with(e, c.run) }

func (c *driftRunCmd) run(e *env, o *opened) error {
	rep, err := c.found(e, o)
	if err != nil {
		return err
	}
	if len(rep.Findings) > 0 && c.Output == "table" {
		fmt.Fprintln(e.out, "next: lockstep drift plan", c.here())
	}
	return nil
}

type driftListCmd struct {
	findingFlags
	All bool `help:"Also what was repaired."`
}

// Run lists findings.
func (c *driftListCmd) Run(e *env) error { return c.with(e, c.run) }

func (c *driftListCmd) run(e *env, o *opened) error {
	all, err := reconcile.List(e.ctx, o.arbiter)
	if err != nil {
		return err
	}
	var list []reconcile.Finding
	for _, f := range all {
		if c.All || f.Stands() {
			list = append(list, f)
		}
	}
	if len(list) == 0 && c.Output == "table" {
		fmt.Fprintln(e.out, "no finding is open; what is new is found by lockstep drift run")
	}
	return c.print(e, list)
}

type driftShowCmd struct {
	contextFile
	ID string `arg:"" help:"Id of the finding."`
}

// Run shows a finding.
func (c *driftShowCmd) Run(e *env) error { return c.with(e, c.run) }

func (c *driftShowCmd) run(e *env, o *opened) error {
	all, err := reconcile.List(e.ctx, o.arbiter)
	if err != nil {
		return err
	}
	for _, f := range all {
		if f.ID == c.ID {
			enc := json.NewEncoder(e.out)
			enc.SetIndent("", "  ")
			return enc.Encode(f)
		}
	}
	return &failure{fmt.Errorf("no finding %q", c.ID), "lockstep drift list --all " + c.here()}
}

type driftPlanCmd struct{ findingFlags }

// Run prints what would be repaired.
func (c *driftPlanCmd) Run(e *env) error { return c.with(e, c.run) }

func (c *driftPlanCmd) run(e *env, o *opened) error {
	all, err := reconcile.List(e.ctx, o.arbiter)
	if err != nil {
		return err
	}
	plan := reconcile.Plan(all)
	if c.Output == "json" {
		return c.print(e, plan)
	}
	if len(plan) == 0 {
		fmt.Fprintln(e.out, "nothing is to be repaired")
	}
	for _, f := range plan {
		fmt.Fprintf(e.out, "%s %s in %s: %s\n", f.ID, f.Class, f.Region, f.Repair)
	}
	for _, f := range all {
		switch {
		case f.Status == reconcile.Quarantined:
			fmt.Fprintf(e.out, "%s %s in %s: QUARANTINED, a person must decide: %s\n", f.ID, f.Class, f.Region, shown(f.Text))
		case f.Rest != "" && f.Stands():
			fmt.Fprintf(e.out, "%s %s in %s: NOT LISTED one by one, until the others are repaired or decided: %s\n", f.ID, f.Class, f.Region, shown(f.Text))
		}
	}
	if len(plan) > 0 {
		fmt.Fprintln(e.out, "next: lockstep drift apply", c.here())
	}
	return nil
}

type driftApplyCmd struct {
	findingFlags
	Who   string        `help:"Who does it, for the audit. Defaults to the user."`
	Pause time.Duration `help:"Rest between repairs." default:"0s"`
}

// Run repairs.
func (c *driftApplyCmd) Run(e *env) error { return c.with(e, c.run) }

func (c *driftApplyCmd) run(e *env, o *opened) error {
	r, err := c.reconciler(e, o)
	if err != nil {
		return err
	}
	done, failed := repairAll(e.ctx, o.arbiter, r, whoOr(c.Who), c.Pause)
	if err := c.print(e, done); err != nil {
		return errors.Join(failed, err)
	}
	if failed != nil {
		return &failure{failed, "lockstep drift run " + c.here()}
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
}

// Run looks again.
func (c *driftVerifyCmd) Run(e *env) error { return c.with(e, c.run) }

// run counts what stands, and not only what this look has found: what an earlier look found may be older than this one reaches.
func (c *driftVerifyCmd) run(e *env, o *opened) error {
	now := time.Now()
	rep, err := c.look(e, o)
	if err != nil {
		return err
	}
	list, err := reconcile.List(e.ctx, o.arbiter)
	if err != nil {
		return err
	}
	list = slices.DeleteFunc(list, func(f reconcile.Finding) bool { return !f.Stands() })
	if err := c.print(e, list); err != nil {
		return err
	}
	c.summary(e, rep)
	if err := c.verdict(list, rep); err != nil || c.RegisteredOnly {
		return err
	}
	return c.checkRegistered(e, o, now.Add(-c.Since), now.Add(-c.Settle))
}

// verdict is nil where all was looked at and nothing stands. The next command is of what is said first.
func (c *driftVerifyCmd) verdict(standing []reconcile.Finding, rep *reconcile.Report) error {
	var wrong []error
	then := ""
	say := func(next, format string, args ...any) {
		wrong = append(wrong, fmt.Errorf(format, args...))
		if then == "" {
			then = next + " " + c.here()
		}
	}
	if len(standing) > 0 {
		say("lockstep drift plan", "%d findings stand: %s", len(standing), some(standing, func(f reconcile.Finding) string {
			return fmt.Sprintf("%s %s in %s is %s", f.ID, f.Class, f.Region, f.Status)
		}))
	}
	if len(rep.Unread) > 0 {
		say("lockstep participant list", "nobody knows whether these are right: %s. To verify the rest, pass --exclude-participant NAME", some(rep.Unread, func(s string) string { return s }))
	}
	if len(rep.Skipped) > 0 {
		say("lockstep region status", "not everything was compared: %s", some(rep.Skipped, func(s string) string { return s }))
	}
	if len(wrong) == 0 {
		return nil
	}
	return &failure{errors.Join(wrong...), then}
}

// some names the first of a list, and how many there are besides.
func some[T any](list []T, name func(T) string) string {
	const most = 5
	var names []string
	for _, x := range list[:min(len(list), most)] {
		names = append(names, name(x))
	}
	if more := len(list) - most; more > 0 {
		names = append(names, fmt.Sprintf("and %d more", more))
	}
	return strings.Join(names, "; ")
}
