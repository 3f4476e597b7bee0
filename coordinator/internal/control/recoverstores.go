package control

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/coordinator/internal/health"
	"github.com/lockstep-tx/lockstep/coordinator/internal/text"
	"github.com/lockstep-tx/lockstep/coordinator/internal/witness"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file reports coordinators whose stores are refused, and has the steps of a recovery that replace those stores.

func (s deployment) refusedIn(ctx context.Context, region string) ([]witness.Refused, error) {
	ctx, cancel := s.within(ctx)
	defer cancel()
	all, err := witness.ListRefused(ctx, s.Arbiter)
	return slices.DeleteFunc(all, func(c witness.Refused) bool { return region != "" && c.Region != region }), err
}

func (s Monitor) addRefused(ctx context.Context, regions []Region) error {
	all, err := s.refusedIn(ctx, "")
	for _, c := range all {
		if i := slices.IndexFunc(regions, func(r Region) bool { return r.Region == c.Region }); i >= 0 {
			regions[i].Refused = append(regions[i].Refused, c)
		}
	}
	return err
}

func (l *issueList) addRefused(r *Region) {
	for _, c := range r.Refused {
		rank, action := rankStopped, Action{Kind: RecoverRegion, Region: r.Region, Note: disksLostNote(r.Region)}
		impact := health.Impact{Effect: "Payments in its slots get 503. Start it on the region's own stores if they exist.", Runbook: witness.Runbook, Critical: true}
		switch {
		case r.Status != nil && c.Clusters == 1:
			rank, action = rankLink, Action{Kind: ShowDetails}
			impact.Effect, impact.Critical = "The region's other coordinators serve its slots. Stop this one, or correct its stores.", false
		case r.owned() == 0:
			impact.Effect, impact.Critical = "The region has no slots, so only its recovery waits.", false
		case c.Moved:
			action = Action{Kind: ConfirmMoved, Region: r.Region, Note: "only if the original has stopped"}
			impact.Effect = "Payments in its slots get 503 until you confirm that the original has stopped."
		}
		l.addImpact(rank, impact, action, "the coordinator of %s at %s serves nothing, because %s", r.Region, text.Escape(c.Address), text.Escape(c.Cause)).about(health.Etcd, r.Region)
	}
}

// replaceStores turns refused stores into the case of lost disks: it fails their slots over, and has their etcd made blank.
// It returns when no coordinator of the region is refused, except duplicates of one that serves.
func (r *RecoveryRun) replaceStores(ctx context.Context) error {
	ordered := map[string]bool{}
	return r.s.await(ctx, r.wait(), r.progress, func(context.Context) (string, error) { // A failover outlasts await's context.
		refused, err := r.refusedStores(ctx)
		if err != nil || len(refused) == 0 {
			return "", err
		}
		if !r.req.DisksLost {
			return "", fail(ConsentRequired, Action{}, "the coordinator of %s at %s serves nothing, because %s; start it on the region's own stores, or confirm that they are lost; nothing was given up",
				r.req.Region, text.Escape(refused[0].Address), text.Escape(refused[0].Cause))
		}
		if err := r.mode.permitChange(ctx, "its refused stores are reset"); err != nil {
			return "", err
		}
		if err := r.failOverRefused(ctx, refused); err != nil {
			return "", err
		}
		for _, c := range refused {
			if ordered[c.Member] {
				continue
			}
			ordered[c.Member] = true
			if err := r.s.audited(ctx, r.actor, "reset stores", fmt.Sprintf("%s at %s, because %s: %s", c.Region, c.Address, c.Cause, r.req.Reason), func() error {
				ctx, cancel := r.s.within(ctx)
				defer cancel()
				return witness.OrderReset(ctx, r.s.Arbiter, c)
			}); err != nil {
				return "", err
			}
		}
		return fmt.Sprintf("waiting for %d coordinators of %s to reset their etcd", len(refused), r.req.Region), nil
	})
}

// refusedStores leaves out the coordinators whose slots another one serves. Those are only duplicates.
func (r *RecoveryRun) refusedStores(ctx context.Context) ([]witness.Refused, error) {
	refused, err := r.s.refusedIn(ctx, r.req.Region)
	if err != nil || len(refused) == 0 {
		return nil, err
	}
	ctx, cancel := r.s.within(ctx)
	defer cancel()
	for _, base := range r.s.File.Regions[r.req.Region].Admin {
		var serving witness.Serving
		err := r.s.Regions.CallAt(ctx, base, http.MethodGet, witness.Path, &serving)
		if adminclient.HasStatus(err, http.StatusNotFound) && r.s.Regions.CallAt(ctx, base, http.MethodGet, "/v1/region/status", &struct{}{}) == nil { // An older release serves.
			return nil, nil
		}
		refused = slices.DeleteFunc(refused, func(c witness.Refused) bool { return err == nil && c.Cluster == serving.Cluster })
	}
	return refused, nil
}

// failOverRefused moves the slots of refused stores to a region that answers. The failover policy applies as usual.
func (r *RecoveryRun) failOverRefused(ctx context.Context, refused []witness.Refused) error {
	owners, err := r.s.owners(ctx)
	if err != nil {
		return err
	}
	slots := slices.DeleteFunc(allSlots.ownedBy(owners, r.req.Region), func(n int) bool {
		return !slices.ContainsFunc(refused, func(c witness.Refused) bool { return slot.ShardOf(n, c.Clusters) == c.Cluster })
	})
	if len(slots) == 0 {
		return nil
	}
	return r.failOver(ctx, slots, refused[0].Clusters > 1, text.Escape(refused[0].Cause))
}

// failOver moves slots of the recovering region to one that answers, with the at-risk policy block.
func (r *RecoveryRun) failOver(ctx context.Context, slots []int, althoughItAnswers bool, cause string) (err error) {
	req := FailoverRequest{From: r.req.Region, Slots: SlotList(slots), FencedBy: "quorum", AtRisk: slot.Block, ScanMillis: DefaultScan.Milliseconds(), Why: r.req.Reason,
		AlthoughItAnswers: althoughItAnswers, AlthoughUnsettled: true}
	if req.To, err = r.survivor(ctx); err != nil {
		return err
	}
	r.progress(fmt.Sprintf("failing %d slots over to %s, because %s", len(slots), req.To, cause))
	op, err := r.s.failovers.StartFailover(ctx, r.actor, req, Consent{Plan: AnyPlan, Region: r.req.ConfirmRegion}, nil)
	if cause, ok := errors.AsType[*Error](err); ok && cause.Code == ApprovalRequired {
		return fail(ApprovalRequired, Action{Kind: ShowStatus}, "%w; fail the region over as in docs/runbooks/region-lost.md, and repeat the recovery", err)
	} else if err != nil {
		return err
	}
	return r.drive(ctx, op)
}

// survivor returns the first other region whose coordinators answer.
func (r *RecoveryRun) survivor(ctx context.Context) (string, error) {
	regions, _, err := r.s.monitor.regions(ctx)
	if err != nil {
		return "", err
	}
	var causes []string
	for _, other := range regions {
		if other.Region == r.req.Region {
			continue
		}
		if other.Status != nil && other.Lost == 0 {
			return other.Region, nil
		}
		causes = append(causes, other.Region+" is "+other.State)
	}
	return "", fail(Unavailable, Action{Kind: ShowStatus}, "no other region is up and recovered (%s), so none can take the slots; see docs/%s", strings.Join(causes, ", "), witness.Runbook)
}

// unstopSealed resumes the region's chains that a fork has stopped in other regions, in slots that a failover has taken since.
// The forced seal has ended the chain that each of those regions has. A remaining conflict stops the slot again.
func (r *RecoveryRun) unstopSealed(ctx context.Context) error {
	regions, owners, err := r.s.monitor.regions(ctx)
	if err != nil {
		return err
	}
	for _, other := range regions {
		if other.Status == nil {
			continue
		}
		origin := originOf(other.Status, r.req.Region)
		if origin == nil {
			continue
		}
		for _, stop := range origin.Stopped {
			if seal := owners[stop.Slot].Seal; stop.Missing || seal == nil || !seal.Forced || seal.Epoch.Region() != origin.Index {
				continue
			}
			result, err := r.s.Unstop(ctx, r.actor, UnstopRequest{Region: other.Region, Origin: r.req.Region, Slot: stop.Slot, Why: r.req.Reason})
			if CodeOf(err) == Conflict { // It has resumed meanwhile.
				continue
			} else if err != nil {
				return err
			}
			r.progress("resumed " + result.Description)
		}
	}
	return nil
}
