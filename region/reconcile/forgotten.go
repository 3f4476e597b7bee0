package reconcile

import (
	"context"
	"fmt"
	"slices"

	"github.com/lockstep-tx/lockstep/region/reconcile/internal/findings"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/messages"
	"github.com/lockstep-tx/lockstep/region/rowdiff"
)

// This file finds decided transactions that nobody drives and that no open hold tells of: what is left of them is a message, or a branch at a
// participant whose books cannot be asked. The journal of the slot's owner has the decision, and no store the record (D14, D15).

// slotsAtOnce bounds the slots of one question: where a subscriber is gone for long, each may have thousands of transactions open.
const slotsAtOnce = 64

// FindUndriven asks each region for what nobody drives in its slots.
func (r *Scanner) FindUndriven(ctx context.Context, rep *ScanReport) {
	r.perRegion(rep, func(r *Scanner, rep *ScanReport, region string) {
		if err := r.forgottenIn(ctx, rep, region); err != nil {
			rep.skip("decided transactions of %s: %v", region, err)
		}
	})
}

// undrivenIn asks a region for what nobody drives in its slots, a few of them at a time.
func (r *Scanner) undrivenIn(ctx context.Context, rep *ScanReport, region string) (all []string, err error) {
	var slots []int
	for n := range r.Owners {
		if r.Owners[n].Region == region {
			slots = append(slots, n)
		}
	}
	for part := range slices.Chunk(slots, slotsAtOnce) {
		var gids []string
		if err := r.Query(ctx, rep, region, "/v1/drift/forgotten", messages.DecidedQuestion{Slots: part, Before: rep.horizon}, &gids); err != nil {
			return nil, err
		}
		all = append(all, gids...)
	}
	return all, nil
}

// forgottenIn leaves out what a hold was found of: that finding drives it on.
func (r *Scanner) forgottenIn(ctx context.Context, rep *ScanReport, region string) error {
	gids, err := r.undrivenIn(ctx, rep, region)
	if err != nil {
		return err
	}
	held := map[string]bool{}
	for i := range rep.Findings {
		if f := &rep.Findings[i]; findings.OfHold(f) {
			held[f.Gid] = true
		}
	}
	gids = slices.DeleteFunc(gids, func(gid string) bool { return held[gid] })
	for part := range slices.Chunk(gids, messages.KnownMax) {
		known, err := r.standing(ctx, rep, part, "", driven)
		if err != nil {
			return err
		}
		for _, gid := range part {
			if class, why := notDriven(known[gid]); class != "" {
				if err := r.forgot(ctx, rep, region, gid, class, why); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

func (r *Scanner) forgot(ctx context.Context, rep *ScanReport, region, gid string, class Class, why string) error {
	row, err := r.Row(ctx, rep, region, gid)
	if err != nil {
		return fmt.Errorf("the decision of %q: %w", gid, err)
	}
	if row.Row == nil || row.Row.Finish.Seq > 0 {
		return nil // it has ended meanwhile
	}
	decided := findings.DecisionName(row.Row.Phase.Commit())
	f := Finding{Class: class, Region: region, Gid: gid, Slot: row.Row.Slot,
		Text: fmt.Sprintf("transaction %s was decided (%s) at %d, has not ended, and nobody drives it: %s", gid, decided, row.Row.DecidedAt, why)}
	findings.SetDifferences(&f, rowdiff.Of("record in etcd", why, "one that continues the "+decided))
	repair := ""
	if row.Sound {
		repair = putBack
	}
	findings.Propose(&f, repair, findings.Undriven{Undriven: decided})
	rep.Findings = append(rep.Findings, f)
	return nil
}
