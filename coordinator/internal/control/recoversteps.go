package control

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/coordinator/api/admin"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/failover"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file has the steps of a recovery that concern slots and transactions. recoverdrift.go has those that compare data.

// decisionWait is how long a recovery waits for a condition that usually needs an operator.
const decisionWait = 15 * time.Second

func (r *RecoveryRun) wait() time.Duration { return millis(r.req.WaitMillis) }

// awaitRegion completes an interrupted failover or failback, and waits for the region's components.
func (r *RecoveryRun) awaitRegion(ctx context.Context) error {
	if err := r.resumeOperation(ctx); err != nil {
		return err
	}
	if err := r.replaceStores(ctx); err != nil {
		return err
	}
	return r.retry(ctx, r.wait(), func() error {
		if err := r.replaceStores(ctx); err != nil { // A coordinator may only now have been refused.
			return err
		}
		if err := r.restoreJournal(ctx); err != nil {
			return err
		}
		if err := r.recoverParticipants(ctx); err != nil {
			return err
		}
		regions, _, regionsErr := r.s.monitor.regions(ctx)
		left, err := r.s.spared(ctx)
		if err := cmp.Or(regionsErr, err); err != nil {
			return err
		}
		status := &Status{Regions: regions}
		r.s.monitor.addComponents(ctx, status, nil)
		for _, region := range status.Regions {
			switch {
			case region.Region != r.req.Region:
				continue
			case region.Rejects:
				return fail(Forbidden, Action{Kind: Authenticate}, "region %s rejects your credentials", region.Region)
			case region.Status == nil && region.owned() > 0:
				return fail(Unavailable, Action{Kind: ShowStatus}, "region %s does not answer and still owns %d slots; start it, or fence it and fail over", region.Region, region.owned())
			}
			for _, c := range region.Components {
				if !c.Up && !region.canSpare(c.Kind) && !left.ignores(r.req.Region, c) {
					return fail(Unavailable, Action{Kind: ShowStatus}, "start or repair %s: %s", c, c.Cause)
				}
			}
		}
		return r.s.authorizeIn(ctx, r.actor, r.req.Region)
	})
}

func (r *RecoveryRun) resumeOperation(ctx context.Context) error {
	run, err := r.s.current(ctx)
	if err != nil || run == nil {
		return err
	}
	p := &run.Plan
	// Only region resume runs a failover's traffic switch.
	ours := p.Kind == failover.Forced && p.From == r.req.Region && p.Loss.OnSwitch == "" || p.Kind != failover.Forced && p.To == r.req.Region && !r.req.NoFailback
	if !ours || run.Status == failover.Paused {
		return fail(Busy, awaitOperation, "%s is %s", Describe(run), run.Status)
	}
	r.progress("resuming " + Describe(run))
	op, err := r.s.moves.ChangeStatus(ctx, r.actor, StatusChange{ID: p.ID, To: failover.Running, Why: r.req.Reason})
	if err != nil {
		return err
	}
	return r.drive(ctx, op)
}

func (r *RecoveryRun) drive(ctx context.Context, op *Operation) error {
	summary := &moveSummary{progress: r.progress}
	op.conductor.OnStep = summary.step
	result, err := op.Drive(ctx, nil)
	summary.stop()
	if err != nil {
		return err
	}
	if result.Status == failover.Paused {
		return fail(Busy, resumeOrAbort, "%s was paused", Describe(&result.Run))
	}
	r.progress(fmt.Sprintf("%s %s: %s, %d slots moved", result.Plan.Kind, result.Plan.ID, result.Status, result.Moved))
	_, err = r.s.moves.Conclude(ctx, &result.Run, r.wait())
	return err
}

// settle gives transactions up only if the operator has consented and the region itself reports an empty store.
// A journal that was restored or has forked may still hand commits back after that.
func (r *RecoveryRun) settle(ctx context.Context) error {
	for {
		empty, diverged, err := r.awaitHandBack(ctx)
		switch {
		case err != nil:
			return err
		case diverged:
			err = r.mode.settleDivergences(ctx)
		case empty:
			err = r.giveUp(ctx)
		default:
			if err := r.awaitSurvivors(ctx); err != nil {
				return err
			}
			return r.settleRecorded(ctx)
		}
		if err != nil {
			return err
		}
	}
}

// settleRecorded settles the commits that are only in a divergence record. No hand-back reports those of a survivor's fork,
// or those whose slot a second failover has returned to their region. The latter may have their policy from this region's failover.
func (r *RecoveryRun) settleRecorded(ctx context.Context) error {
	all, err := r.mode.unsettled(ctx)
	if err != nil || !slices.ContainsFunc(all.Transactions, func(d *Divergent) bool { return d.Origin == r.req.Region || d.Origin == d.Owner }) {
		return err
	}
	return r.mode.settleDivergences(ctx)
}

// awaitHandBack waits until the region has handed back all failed-over slots, or reports why it cannot.
func (r *RecoveryRun) awaitHandBack(ctx context.Context) (empty, diverged bool, err error) {
	err = r.s.await(ctx, r.wait(), r.progress, func(ctx context.Context) (string, error) {
		dep, owners, err := r.s.membership(ctx)
		if err != nil {
			return "", err
		}
		left := len(allSlots.where(owners, func(o slot.Owner) bool { return o.LostBy(dep.Index(r.req.Region)) != 0 }))
		if r.keepsPolicy() {
			if err := r.sendGiveUp(ctx); err != nil { // A coordinator may have restarted.
				return err.Error(), nil
			}
		}
		if status := r.s.region(ctx, r.req.Region).Status; status != nil {
			if err := requireHistoryKept(r.req.Region, status); err != nil {
				return "", err
			}
			if r.keepsPolicy() {
				left = 0
			}
			empty = status.StoreEmpty && left > 0
			diverged = len(status.Diverged) > 0
			left = max(left, status.Returning)
		}
		if left == 0 || empty || diverged {
			return "", nil
		}
		return fmt.Sprintf("%s has %d slots left to hand back", r.req.Region, left), nil
	})
	return empty, diverged, err
}

func (r *RecoveryRun) postDivergences(ctx context.Context) error {
	result, err := r.s.Settle(ctx, r.actor, SettleRequest{Reason: r.req.Reason, WaitMillis: r.req.WaitMillis, keepsPolicy: r.keepsPolicy()})
	if result == nil {
		return err
	}
	settled := 0
	for _, tx := range result.Transactions {
		if tx.Error == "" {
			settled++
		} else {
			r.progress(tx.Gid + ": FAILED TO POST: " + tx.Error)
		}
	}
	r.progress(fmt.Sprintf("posted %d divergent transactions", settled))
	return err
}

func (r *RecoveryRun) showLoss(loss *Loss) {
	if loss != nil && !loss.CaughtUp {
		r.report.Loss = loss.String()
		r.progress(r.report.Loss)
	}
}

func (r *RecoveryRun) catchUp(ctx context.Context, define defineAccounts) error {
	loss, err := r.s.declaredLoss(ctx, r.req.Region)
	if err != nil {
		return err
	}
	r.showLoss(loss)
	if err := r.unstopSealed(ctx); err != nil {
		return err
	}
	if err := r.s.members.refill(ctx, r.actor, r.req.Region, define, r.wait(), r.progress); err != nil || r.keepsPolicy() {
		return err
	}
	return r.awaitRecovered(ctx)
}

func (r *RecoveryRun) awaitRecovered(ctx context.Context) error {
	return r.retry(ctx, r.wait(), func() error {
		_, err := r.s.recovered(ctx)
		return err
	})
}

// checkDoubts passes what the end of the at-risk policy may settle, while that policy is kept. The check is repeated afterwards.
func (r *RecoveryRun) checkDoubts(ctx context.Context) error {
	return r.retry(ctx, min(r.wait(), decisionWait), func() error {
		for _, region := range r.s.File.Names() {
			doubts, err := r.list(ctx, region, url.Values{"status": {"in-doubt"}})
			if err != nil {
				return fmt.Errorf("list the transactions in doubt in %s: %w", region, err)
			}
			if slices.ContainsFunc(doubts, func(tx admin.Transaction) bool { return !r.keepsPolicy() || !mayEndWithPolicy(tx) }) {
				return fail(Conflict, Action{Kind: ListInDoubt, Region: region}, "transactions are in doubt in %s; resolve them from your clients' records (docs/runbooks/in-doubt.md), and repeat the recovery", region)
			}
		}
		return nil
	})
}

// mayEndWithPolicy includes sagas and workflows, because global ones then resume. They have no steps at replicated accounts.
func mayEndWithPolicy(tx admin.Transaction) bool {
	return abortWithheld(tx) || tx.Mode == txn.ModeSaga.String() || tx.Mode == txn.ModeWorkflow.String()
}

// abortWithheld reports whether the end of the at-risk policy would abort a transaction; see txn.State.AbortWithheld.
func abortWithheld(tx admin.Transaction) bool {
	return tx.Status == "in-doubt" && tx.Reason != "" && tx.Labels[txn.ProvenLabel] == ""
}

// list returns all of a region's transactions that match a query, without their branches.
func (r *RecoveryRun) list(ctx context.Context, region string, query url.Values) (all []admin.Transaction, _ error) {
	for {
		var page admin.List
		if err := r.s.Regions.Call(ctx, region, http.MethodGet, "/v1/transactions?"+query.Encode(), &page); err != nil {
			return nil, err
		}
		all = append(all, page.Transactions...)
		if page.NextCursor == "" || query.Has("label") && !page.Searched { // An older coordinator ignores the label.
			return all, nil
		}
		query.Set("cursor", page.NextCursor)
	}
}

// slotsAway returns, by their current owner, the slots that a drain has moved from a region, or that a failover took from it and no planned move has placed since.
func (s deployment) slotsAway(ctx context.Context, region string) (map[string][]int, error) {
	dep, owners, err := s.membership(ctx)
	if err != nil {
		return nil, err
	}
	ctx, cancel := s.within(ctx)
	defer cancel()
	var orders arbiter.Orders
	var reading errgroup.Group
	reading.Go(func() (err error) { orders, err = s.Arbiter.Orders(ctx); return err })
	seals, err := s.Arbiter.AllSeals(ctx)
	if err := cmp.Or(err, reading.Wait()); err != nil {
		return nil, err
	}
	away, members := map[string][]int{}, dep.Members()
	for n, owner := range owners {
		home := displacedFrom(seals[n], owner.Epoch.Region())
		// A drain's note overrides that, because the failover may have taken the slot from a region that only stood in.
		if noted := orders.Intentions.HomeOf(n); slices.Contains(members, noted) {
			home = dep.Index(noted)
		}
		if owner.Region != region && home == dep.Index(region) {
			away[owner.Region] = append(away[owner.Region], n)
		}
	}
	return away, nil
}

// displacedFrom returns the index of the region that had a slot before its latest series of failovers, or 0.
func displacedFrom(seals []slot.Seal, owner int) (region int) {
	for _, seal := range slices.Backward(seals) {
		switch {
		case seal.Forced:
			region = seal.Epoch.Region()
			owner = region
		case seal.Epoch.Region() != owner: // Otherwise the move was rolled back.
			return region
		}
	}
	return region
}

func (r *RecoveryRun) failBack(ctx context.Context) error {
	if r.req.NoFailback {
		r.progress("skipped on request")
		return nil
	}
	away, err := r.s.slotsAway(ctx, r.req.Region)
	if err != nil {
		return err
	}
	readCtx, cancel := r.s.within(ctx)
	defer cancel()
	first, err := r.s.Arbiter.FirstOwners(readCtx)
	if err != nil {
		return err
	}
	passed, err := r.s.accounts.passed(ctx)
	if err != nil {
		return err
	}
	var leftBehind error
	for _, from := range slices.Sorted(maps.Keys(away)) {
		if blocked := inSlots(passed.in(from), away[from]); len(blocked) > 0 { // Their batch would abort the whole move.
			leftBehind = fail(Incomplete, Action{Kind: PlanRepairs}, "some slots stay in %s until their blocked accounts are repaired: %s", from, AccountList(blocked))
		}
		if away[from] = slices.DeleteFunc(away[from], passed.in(from).hasSlot); len(away[from]) == 0 {
			continue
		}
		move := r.req.Move
		move.Kind = failover.Failback
		if slices.ContainsFunc(away[from], func(n int) bool { return first[n] != r.req.Region }) {
			move.Kind = failover.Handover // A failback takes slots only to their first owner.
		}
		move.From = from
		move.To = r.req.Region
		move.Slots = SlotList(away[from])
		move.Why = r.req.Reason
		var op *Operation
		if err := r.retry(ctx, r.wait(), func() (err error) {
			var preflight error
			op, err = r.s.moves.StartMove(ctx, r.actor, move, "", func(p *MovePlan) { preflight = firstFailure(p.Checks) })
			return cmp.Or(preflight, err)
		}); err != nil {
			return err
		}
		if err := r.drive(ctx, op); err != nil {
			return err
		}
	}
	return leftBehind
}

func (r *RecoveryRun) verify(ctx context.Context) error {
	return r.retry(ctx, r.wait(), func() error { return r.verifyOnce(ctx) })
}

// verifyOnce may run beside another step.
func (r *RecoveryRun) verifyOnce(ctx context.Context) error {
	checks, err := r.s.monitor.verifyRegions(ctx, r.actor, 8)
	return cmp.Or(err, firstFailure(checks))
}

func firstFailure(checks []Check) error {
	for _, c := range checks {
		if !c.OK && !c.Waived {
			return fail(Incomplete, cmp.Or(c.Action, Action{Kind: ShowStatus}), "the check %q failed: %s", c.Name, c.Text)
		}
	}
	return nil
}
