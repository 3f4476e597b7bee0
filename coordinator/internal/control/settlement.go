package control

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/api/admin"
	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/coordinator/internal/settlement"
	"github.com/lockstep-tx/lockstep/coordinator/internal/text"
	"github.com/lockstep-tx/lockstep/region/delay"
	"github.com/lockstep-tx/lockstep/region/slot"
)

const (
	settlePause  = 250 * time.Millisecond
	settleAtOnce = 8
	// recoveryNote is the stored note on divergence records that a coordinator closed itself.
	recoveryNote = "recovery after the failover is complete"
)

// SettleRequest commits each divergent transaction that any region committed.
type SettleRequest struct {
	Reason string `json:"reason"`
	// Gids limits the settlement to these transactions. It then does not wait for recovery to complete.
	Gids   []string `json:"gids,omitempty"`
	DryRun bool     `json:"dry_run,omitempty"`
	// WaitMillis is how long to keep trying without progress.
	WaitMillis int64 `json:"wait_ms,omitempty"`
	// keepsPolicy means that the caller removes the recovery markers later.
	keepsPolicy bool
}

// Settlement holds the result for each transaction.
type Settlement struct {
	Transactions []*settlement.Result `json:"transactions"`
	DryRun       bool                 `json:"dry_run"`
}

type settleRun struct {
	Recovery
	SettleRequest
	actor   Actor
	pending map[string]*Divergent
	results map[string]*settlement.Result
	settled map[string]bool
	// recovering is the lowest number of unrecovered slots so far.
	recovering int
}

// Settle posts the missing branches in every region and verifies them. It is safe to repeat. After a failure it also returns the partial results.
// It works in rounds: a returning region reports its decisions slot by slot, and one settlement may fund another.
func (s Recovery) Settle(ctx context.Context, a Actor, req SettleRequest) (*Settlement, error) {
	if err := authorize(a); err != nil {
		return nil, err
	}
	if !req.DryRun && strings.TrimSpace(req.Reason) == "" || len(req.Reason) > 500 {
		return nil, invalid("reason", "a settlement requires a reason of 1 to 500 bytes")
	}
	r := &settleRun{s, req, a, map[string]*Divergent{}, map[string]*settlement.Result{}, map[string]bool{}, slot.Count}
	err := r.run(ctx)
	out := &Settlement{Transactions: []*settlement.Result{}, DryRun: req.DryRun}
	for _, gid := range slices.Sorted(maps.Keys(r.results)) {
		out.Transactions = append(out.Transactions, r.results[gid])
	}
	if err != nil {
		return out, fail(Incomplete, Action{Kind: ListDivergence}, "%w", err)
	}
	return out, nil
}

func (r *settleRun) run(ctx context.Context) error {
	wait := millis(r.WaitMillis)
	for deadline := time.Now().Add(wait); ; {
		progress, err := r.round(ctx)
		if err == nil && r.keepsPolicy {
			err = r.checkUndiverged(ctx)
		} else if err == nil && !r.DryRun && len(r.Gids) == 0 {
			var recovering int
			if recovering, err = r.recovered(ctx); recovering < r.recovering {
				r.recovering, progress = recovering, true
			}
		}
		if progress {
			deadline = time.Now().Add(wait)
		}
		if err == nil || r.DryRun || !progress && time.Now().After(deadline) || errors.Is(err, settlement.ErrManual) {
			return err
		}
		if stopped := delay.Sleep(ctx, settlePause); stopped != nil {
			return errors.Join(err, stopped)
		}
	}
}

// round tries each pending transaction once. It returns ErrManual if all remaining ones need an operator.
func (r *settleRun) round(ctx context.Context) (progress bool, err error) {
	if err := r.discover(ctx); err != nil {
		return false, err
	}
	manual := 0
	for gid, err := range r.settlePending(ctx) {
		if err == nil {
			delete(r.pending, gid)
			progress = progress || !r.settled[gid]
			r.settled[gid] = true
		} else if r.results[gid].Error = err.Error(); r.results[gid].Manual {
			manual++
		}
	}
	switch len(r.pending) {
	case 0:
		return progress, nil
	case manual:
		return progress, fmt.Errorf("%d transactions %w; see docs/runbooks/divergence.md", manual, settlement.ErrManual)
	}
	return progress, fmt.Errorf("%d transactions could not be completed and may be partly posted; fix the listed causes, such as insufficient funds, and repeat the command", len(r.pending))
}

// settlePending returns the result of each transaction that it tried. The barrier posts each branch once, in any order.
// The order only decides which debit waits, for the next round or for a top-up, when an account cannot cover them all.
func (r *settleRun) settlePending(ctx context.Context) map[string]error {
	results := map[string]error{}
	turns := make(chan struct{}, settleAtOnce)
	var mu sync.Mutex
	var group sync.WaitGroup
	for _, gid := range slices.Sorted(maps.Keys(r.pending)) {
		turns <- struct{}{}
		group.Go(func() {
			defer func() { <-turns }()
			if ctx.Err() != nil && r.results[gid].Error != "" { // The earlier cause says more than the interruption.
				return
			}
			err := r.settleOne(ctx, r.pending[gid])
			mu.Lock()
			defer mu.Unlock()
			results[gid] = err
		})
	}
	group.Wait()
	return results
}

// discover adds the listed transactions to pending. Each is written to the audit before anything is posted.
func (r *settleRun) discover(ctx context.Context) error {
	all, err := r.divergentOutcomes(ctx)
	if err != nil {
		return err
	}
	if len(all.Unheard) > 0 {
		return fmt.Errorf("a settlement needs every region: %s", text.Escape(strings.Join(all.Unheard, "; ")))
	}
	found := all.Transactions
	if len(r.Gids) > 0 {
		found = nil
	}
	for _, gid := range r.Gids {
		d, err := r.divergentByGid(ctx, all, gid)
		if err != nil {
			return err
		}
		if d.Ours == "unknown" && len(d.ids) == 0 && d.recordIn == "" && !slices.Contains(all.Transactions, d) {
			return fmt.Errorf("%s %w: no region knows this gid", text.Escape(gid), settlement.ErrManual)
		}
		if d.note != "" && d.note != recoveryNote && d.Ours != "commit" {
			return fmt.Errorf("%s %w: it was already corrected by hand: %s", text.Escape(gid), settlement.ErrManual, text.Escape(d.note))
		}
		found = append(found, d)
	}
	for _, d := range found {
		if r.results[d.Gid] == nil {
			if !r.DryRun {
				if err := r.Audit(ctx, r.actor, "divergence settlement", d.Gid+": "+r.Reason, ""); err != nil {
					return err
				}
			}
			r.results[d.Gid] = &settlement.Result{Gid: d.Gid}
		}
		r.pending[d.Gid] = d // The returning region may list its record after another region's was settled.
	}
	return nil
}

// settleOne posts first and changes the recorded outcome last, so an interrupted settlement is still listed as a divergence.
func (r *settleRun) settleOne(ctx context.Context, d *Divergent) error {
	ctx, cancel := r.within(ctx)
	defer cancel()
	method, region := http.MethodPost, d.Owner
	if r.DryRun {
		method = http.MethodGet
	}
	if d.recordIn != "" {
		region = d.recordIn
	}
	got, err := r.settlementStep(ctx, region, method, settlement.PostingsPath, d.Gid, nil)
	result := r.results[d.Gid]
	if result.Error, result.Manual = "", got.Manual; result.Postings == nil {
		result.Postings = got.Postings
	}
	if err != nil || r.DryRun {
		return err
	}
	if got.Overrule != nil {
		if err := r.overrule(ctx, d, got.Overrule); err != nil {
			return err
		}
	}
	if err := r.checkOutcome(ctx, d, got.Overrule != nil); err != nil {
		return err
	}
	return r.closeRecords(ctx, d, "settled by lockstep region divergence post: "+r.Reason)
}

// recovered fails while a slot is recovering, a replica is stalled, an account is unusable, or an at-risk policy is still in force.
func (s Recovery) recovered(ctx context.Context) (recovering int, err error) {
	dep, owners, err := s.membership(ctx)
	if err != nil {
		return slot.Count, err
	}
	taken, unrecovered := map[string][]int{}, owners.Unrecovered()
	for n, owner := range owners {
		if awaitsHandBack(dep, owner) {
			recovering++
		}
		if owner.Forced() && !owner.AtRiskFrom(unrecovered) {
			taken[owner.Region] = append(taken[owner.Region], n)
		}
	}
	if recovering > 0 {
		err = fmt.Errorf("%d slots have not recovered, so the at-risk policy still applies", recovering)
	}
	err = errors.Join(err, s.checkUndiverged(ctx))
	statusCtx, cancel := s.within(ctx)
	defer cancel()
	for region, slots := range taken {
		if err == nil {
			err = errors.Join(s.checkUnrestricted(statusCtx, region, slots), s.accounts.checkAccounts(ctx, region, owners, slots, 0, sampleAccounts))
		}
	}
	return recovering, err
}

// checkUndiverged fails while a region is silent, reports a divergence, or has stalled replicas.
func (s Recovery) checkUndiverged(ctx context.Context) error {
	passed, err := s.accounts.passed(ctx)
	ctx, cancel := s.within(ctx)
	defer cancel()
	for _, region := range s.File.Names() {
		all := s.region(ctx, region)
		status := all.Status
		if status == nil {
			err = errors.Join(err, errors.New(all.Error))
			continue
		}
		for _, d := range status.Diverged {
			err = errors.Join(err, fmt.Errorf("%s: %s", text.Escape(d.Gid), text.Escape(d.Why)))
		}
		if passed.stall(status) != "" {
			err = errors.Join(err, fmt.Errorf("the replicas in %s are stalled: %s", region, text.Escape(status.ApplyStuck)))
		}
	}
	return err
}

// MarkSettled records that an operator settled a transaction by hand, and returns the regions that have its records.
// It first posts the replicated branches, which no operator can.
func (s Recovery) MarkSettled(ctx context.Context, a Actor, gid, note string, dryRun bool) ([]string, error) {
	if err := authorize(a); err != nil {
		return nil, err
	}
	list := Action{Kind: ListDivergence}
	d, err := s.settledByHand(ctx, gid)
	ctx, cancel := s.within(ctx)
	defer cancel()
	switch {
	case err != nil:
		return nil, fail(CodeOf(err), list, "%w", err)
	case d.Ours == d.Theirs:
		return nil, fail(Conflict, list, "gid: %s is %s in both regions and will be posted automatically: %s; nothing was noted", text.Quote(gid), d.Ours, d.Waits)
	case d.Ours != "commit" && d.Ours != "abort":
		return nil, fail(Conflict, d.Action, "gid: %s is %s in %s: it can still be resolved to the outcome that %s acknowledged; nothing was noted", text.Quote(gid), d.Ours, d.Owner, d.Origin)
	}
	if !dryRun {
		if err := s.audited(ctx, a, "divergence settled", gid+": "+note, func() error {
			_, err := s.settlementStep(ctx, cmp.Or(d.recordIn, d.Owner), http.MethodPost, settlement.ReplicatedPath, gid, nil)
			if err != nil && !adminclient.HasStatus(err, http.StatusNotFound) { // An older coordinator lacks the route.
				return fmt.Errorf("nothing was noted, because its replicated branches are not posted in every region: %w", err)
			}
			if err := s.closeRecords(ctx, d, note); err != nil {
				return err
			}
			return s.finishAbort(ctx, d)
		}); err != nil {
			return nil, fail(Incomplete, list, "%w", err)
		}
	}
	return slices.Sorted(maps.Keys(d.ids)), nil
}

func (s Recovery) settledByHand(ctx context.Context, gid string) (*Divergent, error) {
	all, err := s.Divergences(ctx)
	if err != nil {
		return nil, err
	}
	if i := slices.IndexFunc(all.Transactions, func(d *Divergent) bool { return d.Gid == gid }); i >= 0 {
		return all.Transactions[i], nil
	}
	if len(all.Unheard) > 0 {
		return nil, fmt.Errorf("gid: %s is not among what diverges; %s", text.Quote(gid), strings.Join(all.Unheard, "; "))
	}
	// An abort can be stuck on a confirmed branch without an open divergence record.
	d, err := s.divergentByGid(ctx, all, gid)
	var tx admin.Transaction
	if err == nil && d.Ours == "abort" {
		tx, err = s.atOwner(ctx, d)
	}
	if err != nil {
		return nil, err
	}
	if tx.Phase != "aborting" {
		return nil, fail(NotFound, Action{}, "gid: %s is not a divergent transaction", text.Quote(gid))
	}
	d.ids[d.Owner] = nil
	return d, nil
}
