package control

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"

	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file gives up the records of a region whose stores are lost.
//
// A slot's recovery marker keeps its at-risk policy in force, and its aborts withheld. The markers are removed last: after the
// region has returned its journal's commits, no transaction is in doubt, and every lost transaction that a participant has
// logged is posted. A recovery that stops earlier leaves them, so the next one repeats these steps.

// checkDisksLost refuses the consent for a region that has nothing to recover. The operator has probably named the wrong region.
func (s Recovery) checkDisksLost(ctx context.Context, req RecoverRequest) error {
	if !req.DisksLost {
		return nil
	}
	dep, owners, err := s.membership(ctx)
	if err != nil {
		return err
	}
	away, err := s.slotsAway(ctx, req.Region)
	if err != nil || len(away) > 0 || owners.Unrecovered()[dep.Index(req.Region)] {
		return err
	}
	var last RecoveryReport
	if err := s.readRow(ctx, recoveryTable, req.Region, &last); err != nil || last.Region != "" && last.Status != "done" {
		return err
	}
	if refused, err := s.refusedIn(ctx, req.Region); err != nil || len(refused) > 0 {
		return err
	}
	if loss, err := (&RecoveryRun{s: s, req: req}).journalLoss(ctx); err != nil || len(loss.Slots) > 0 {
		return err
	}
	region := s.region(ctx, req.Region)
	if region.State != "up" || !slices.ContainsFunc(owners[:], func(o slot.Owner) bool { return o.Region == req.Region }) {
		return nil
	}
	return fail(Conflict, Action{Kind: ShowStatus}, "region %s serves on its own stores and was not failed over, so it has no transactions to give up; nothing was changed; "+
		"check the region's name, or repeat the command without --disks-lost", req.Region).in("disks_lost")
}

func (r *RecoveryRun) keepsPolicy() bool { return len(r.givenUp) > 0 }

// giveUp declares the region's unreplicated transactions lost, and has it hand back what its journal has.
func (r *RecoveryRun) giveUp(ctx context.Context) error {
	planned, err := r.s.planAbandon(ctx, r.req.Region)
	if err != nil {
		return err
	}
	if err := r.mode.permitGiveUp(ctx, planned.Loss); err != nil {
		return err
	}
	r.givenUp = planned.changes
	if err := r.sendGiveUp(ctx); adminclient.HasStatus(err, http.StatusNotFound) {
		r.progress("WARNING: the coordinators of " + r.req.Region + " run an older release, so the at-risk policy ends before lost transactions are replayed")
		return r.removeMarkers(ctx)
	}
	return nil // awaitHandBack repeats the request, and reports its failure.
}

// sendGiveUp also covers the failover of the slots in next.
func (r *RecoveryRun) sendGiveUp(ctx context.Context, next ...int) error {
	query := url.Values{}
	for _, n := range next {
		query.Add("slot", strconv.Itoa(n))
	}
	for _, base := range r.s.Regions.Addresses(r.req.Region) {
		if err := r.s.Regions.CallAt(ctx, base, http.MethodPost, adminclient.GiveUpPath+"?"+query.Encode(), &struct{}{}); err != nil {
			return fmt.Errorf("tell the coordinators of %s that their records are given up: %w", r.req.Region, err)
		}
	}
	return nil
}

// awaitSurvivors waits until every other region is on the sealed branch of the slots that are given up.
// Its divergence record then has the commits of any other branch.
func (r *RecoveryRun) awaitSurvivors(ctx context.Context) error {
	seals := map[int]*slot.Seal{}
	for _, change := range r.givenUp {
		if seal := change.From.Seal; seal != nil && seal.Forced {
			seals[change.Slot] = seal
		}
	}
	if len(seals) == 0 {
		return nil
	}
	return r.s.await(ctx, r.wait(), r.progress, func(ctx context.Context) (string, error) {
		dep, _, err := r.s.membership(ctx)
		if err != nil {
			return "", err
		}
		for _, region := range otherMembers(dep, r.req.Region) {
			if left := len(seals) - len(r.s.Regions.Reached(ctx, region, seals)); left > 0 {
				return fmt.Sprintf("waiting for %s to reach the seals of %d slots", region, left), nil
			}
		}
		return "", nil
	})
}

// removeMarkers fails if a slot has changed its owner since giveUp, because the search for lost transactions may have missed that.
func (r *RecoveryRun) removeMarkers(ctx context.Context) error {
	now, err := r.s.planAbandon(ctx, r.req.Region)
	if err != nil {
		return err
	}
	for _, change := range now.changes {
		if !slices.ContainsFunc(r.givenUp, func(was arbiter.Change) bool { return was.Slot == change.Slot && was.From.Epoch == change.From.Epoch }) {
			return fail(Conflict, Action{Kind: Repeat}, "slot %d was failed over during the recovery; the at-risk policy still applies; repeat the recovery", change.Slot)
		}
	}
	r.givenUp = nil
	return r.s.audited(ctx, r.actor, "settle", r.req.Reason+": "+r.mode.describeGiveUp(len(now.changes)), func() error {
		ctx, cancel := r.s.within(ctx)
		defer cancel()
		return r.s.changeOwners(ctx, now.changes)
	})
}

// liftPolicy ends the at-risk policy that giveUp has kept, and waits until that has taken effect.
func (r *RecoveryRun) liftPolicy(ctx context.Context, lost []*lostTransaction) error {
	for _, tx := range lost {
		if !tx.replayed { // Its client's repeat, or an older payment service's replay, needs the policy's end.
			r.progress("WARNING: the at-risk policy ends although " + tx.gid + " may be only partly posted; until it is posted, its accounts can spend that money again")
		}
	}
	r.progress("lifting the at-risk policy")
	if err := r.removeMarkers(ctx); err != nil {
		return err
	}
	if err := r.settle(ctx); err != nil {
		return err
	}
	if err := r.awaitRecovered(ctx); err != nil {
		return err
	}
	return r.checkDoubts(ctx)
}
