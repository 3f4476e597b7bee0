package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/settlement"
	"github.com/lockstep-tx/lockstep/coordinator/server"
)

const (
	settlePause = 250 * time.Millisecond
	// recoveryNote is the note on divergence records that a coordinator closed itself.
	recoveryNote = "the return of the lost region was worked off"
)

// settleRun is one run of `region divergence --settle`.
type settleRun struct {
	*divergenceListCmd
	e       *env
	a       *asker
	results map[string]*settlement.Result
	settled map[string]bool
}

// settle works in rounds: a returning region reports its decisions slot by slot, and one settlement may fund another.
// It gives up after --wait without progress.
func (c *divergenceListCmd) settle(e *env, o *opened) error {
	r := &settleRun{c, e, c.asker(e, o), map[string]*settlement.Result{}, map[string]bool{}}
	pending := map[string]*divergent{}
	for deadline := time.Now().Add(c.Wait); ; {
		progress, err := r.round(pending)
		if progress {
			deadline = time.Now().Add(c.Wait)
		}
		if err == nil && !c.DryRun && len(c.Gid) == 0 {
			err = r.recovered()
		}
		if err == nil || c.DryRun || !progress && time.Now().After(deadline) || errors.Is(err, settlement.ErrManual) {
			return r.report(err)
		}
		select {
		case <-time.After(settlePause):
		case <-e.ctx.Done():
			return r.report(errors.Join(err, context.Cause(e.ctx)))
		}
	}
}

// round tries each pending transaction once. It returns ErrManual if all remaining ones need an operator.
func (r *settleRun) round(pending map[string]*divergent) (progress bool, err error) {
	if err := r.discover(pending); err != nil {
		return false, err
	}
	manual := 0
	for _, gid := range slices.Sorted(maps.Keys(pending)) {
		if err := r.settleOne(pending[gid]); err == nil {
			delete(pending, gid)
			progress = progress || !r.settled[gid]
			r.settled[gid] = true
		} else if r.results[gid].Error = err.Error(); r.results[gid].Manual {
			manual++
		}
	}
	switch len(pending) {
	case 0:
		return progress, nil
	case manual:
		return progress, fmt.Errorf("%d transactions %w; see docs/runbooks/divergence.md", manual, settlement.ErrManual)
	}
	return progress, fmt.Errorf("%d transactions are not settled and may be partly posted; fix the listed causes, such as insufficient funds, and repeat the command", len(pending))
}

// discover adds the listed transactions to pending. Each is written to the audit log before anything is posted.
func (r *settleRun) discover(pending map[string]*divergent) error {
	ctx, cancel := r.within(r.e.ctx)
	defer cancel()
	all, err := r.divergences(ctx, r.e, r.a.o)
	if err != nil {
		return err
	}
	if len(all.Unheard) > 0 {
		return fmt.Errorf("a settlement needs every region: %s", shown(strings.Join(all.Unheard, "; ")))
	}
	found := all.Transactions
	if len(r.Gid) > 0 {
		found = nil
	}
	for _, gid := range r.Gid {
		d, err := r.a.divergentByGid(ctx, all, gid)
		if err != nil {
			return err
		}
		if d.Ours == "unknown" && len(d.ids) == 0 && d.recordIn == "" && !slices.Contains(all.Transactions, d) {
			return fmt.Errorf("%s %w: no region knows this gid", shown(gid), settlement.ErrManual)
		}
		if d.note != "" && d.note != recoveryNote && d.Ours != "commit" {
			return fmt.Errorf("%s %w: it was already settled by hand: %s", shown(gid), settlement.ErrManual, shown(d.note))
		}
		found = append(found, d)
	}
	for _, d := range found {
		if r.results[d.Gid] != nil {
			pending[d.Gid] = d // the returning region may list its record after another region's was settled
			continue
		}
		if !r.DryRun {
			if err := r.a.o.audited(ctx, r.Who, "divergence settlement", d.Gid+": "+r.Reason, func() error { return nil }); err != nil {
				return err
			}
		}
		pending[d.Gid], r.results[d.Gid] = d, &settlement.Result{Gid: d.Gid}
	}
	return nil
}

// settleOne posts first and changes the recorded outcome last, so an interrupted settlement is still listed as a divergence.
func (r *settleRun) settleOne(d *divergent) error {
	ctx, cancel := r.within(r.e.ctx)
	defer cancel()
	method, region := http.MethodPost, d.Owner
	if r.DryRun {
		method = http.MethodGet
	}
	if d.recordIn != "" {
		region = d.recordIn
	}
	got, err := r.a.settlementStep(ctx, region, method, settlement.PostingsPath, d.Gid, nil)
	result := r.results[d.Gid]
	if result.Error, result.Manual = "", got.Manual; result.Postings == nil {
		result.Postings = got.Postings
	}
	if err != nil || r.DryRun {
		return err
	}
	if got.Overrule != nil {
		if err := r.a.overrule(ctx, d, got.Overrule); err != nil {
			return err
		}
	}
	if err := r.a.checkOutcome(ctx, d, got.Overrule != nil); err != nil {
		return err
	}
	return r.a.noteSettled(ctx, d, "settled by lockstep region divergence --settle: "+r.Reason)
}

// recovered fails while a slot is recovering, a replica is stalled, an account is unusable, or an at-risk policy is still in force.
func (r *settleRun) recovered() error {
	ctx, cancel := r.within(r.e.ctx)
	defer cancel()
	owners, err := r.a.o.arbiter.Owners(ctx)
	if err != nil {
		return err
	}
	recovering, taken := 0, map[string][]int{}
	for n, owner := range owners {
		if owner.Lost != 0 {
			recovering++
		}
		if owner.Forced() {
			taken[owner.Region] = append(taken[owner.Region], n)
		}
	}
	if recovering > 0 {
		err = fmt.Errorf("%d slots have not recovered, so the at-risk policy still applies", recovering)
	}
	for _, region := range r.a.o.file.Names() {
		var status server.RegionStatus
		err = errors.Join(err, r.a.ask(ctx, region, http.MethodGet, "/v1/region/status", &status))
		for _, d := range status.Diverged {
			err = errors.Join(err, fmt.Errorf("%s: %s", shown(d.Gid), shown(d.Why)))
		}
		if status.ApplyStuck != "" {
			err = errors.Join(err, fmt.Errorf("the replicas in %s are stalled: %s", region, shown(status.ApplyStuck)))
		}
	}
	for region, slots := range taken {
		if err == nil {
			err = errors.Join(r.a.checkUnrestricted(ctx, region, slots), r.checkAccounts(r.e, r.a.o, region, owners, slots, 0))
		}
	}
	return err
}

func (r *settleRun) report(failed error) error {
	results := []*settlement.Result{}
	for _, gid := range slices.Sorted(maps.Keys(r.results)) {
		results = append(results, r.results[gid])
	}
	if failed != nil {
		failed = &failure{failed, "lockstep region divergence " + r.here()}
	}
	if r.Output == "json" {
		return errors.Join(failed, json.NewEncoder(r.e.out).Encode(map[string]any{"transactions": results, "dry_run": r.DryRun}))
	}
	var out strings.Builder
	for _, result := range results {
		outcome := "settled; every branch is now posted. The state found when its settlement began:"
		if result.Error != "" {
			outcome = "NOT SETTLED: " + result.Error
		} else if r.DryRun {
			outcome = "would be settled"
		}
		fmt.Fprintf(&out, "%s: %s\n", shown(shellQuote(result.Gid)), shown(outcome))
		for _, p := range result.Postings {
			fmt.Fprintf(&out, "    %s: found %s\n", shown(p.String()), shown(p.Found))
		}
	}
	switch {
	case failed != nil:
	case r.DryRun:
		fmt.Fprintf(&out, "%d transactions would be settled; nothing was written\n", len(results))
		next(&out, settleCommand(r.here(), r.Gid...))
	case len(r.Gid) > 0:
		fmt.Fprintf(&out, "%d transactions settled and verified\n", len(results))
		next(&out, "lockstep region divergence "+r.here())
	default:
		fmt.Fprintf(&out, "%d transactions settled and verified; recovery is complete\n", len(results))
		next(&out, "lockstep drift run "+r.here())
	}
	_, err := fmt.Fprint(r.e.out, out.String())
	return errors.Join(failed, err)
}

func settleCommand(here string, gids ...string) string {
	command := "lockstep region divergence --settle --reason REASON "
	for _, gid := range gids {
		command += flagOf("gid", gid) + " "
	}
	return command + here
}
