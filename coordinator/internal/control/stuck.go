package control

import (
	"context"
	"fmt"
	"sync"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/internal/health"
	"github.com/lockstep-tx/lockstep/coordinator/internal/text"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file reports the transactions that do not end.

const stuckRunbook = "runbooks/alerts.md#transactions-stuck"

func (l *issueList) addStuck(r *Region) {
	stuck := r.Status.Stuck
	for _, tx := range stuck.Oldest {
		impact, action := health.Impact{Runbook: stuckRunbook}, Action{Kind: ShowTransaction, Region: r.Region, ID: tx.Gid}
		if tx.HalfPosted {
			impact.Effect, action.Kind = "It is committed, and its other branches may be posted.", EndTransaction
		} else if tx.Phase == engine.StuckInDoubt {
			impact.Effect, impact.Runbook = "A failed region has committed its gid, and that request may be only partly posted.", "runbooks/in-doubt.md"
		}
		l.addImpact(rankStuck, impact, action, "%s", describeStuck(r.Region, tx)).about(partStuck, r.Region)
	}
	if more := stuck.Count - len(stuck.Oldest); more > 0 {
		l.add(rankStuck, stuckRunbook, Action{Kind: ListStuck, Region: r.Region}, "%d more transactions are stuck in %s", more, r.Region).about(partStuck, r.Region)
	}
}

func describeStuck(region string, tx engine.StuckTransaction) string {
	state, call := "stuck", tx.Op
	if tx.Stopped {
		state = "stopped"
	}
	line := fmt.Sprintf("transaction %s is %s in %s (%s)", text.Escape(tx.Gid), state, region, tx.Phase)
	if tx.Branch != "" {
		call += " of branch " + text.Escape(tx.Branch)
	}
	switch {
	case tx.Op == "":
		return line
	case tx.SetAside:
		return line + ": its message " + text.Escape(tx.Branch) + " is set aside until tx retry, because the receiver rejects it: " + text.Escape(tx.Error)
	case tx.Error == "":
		return line + ": the " + call + " is pending"
	}
	return line + ": the " + call + " got: " + text.Escape(tx.Error)
}

// askRegions returns the merged status of each region's coordinators.
func (s deployment) askRegions(ctx context.Context, names []string) []Region {
	ctx, cancel := s.within(ctx)
	defer cancel()
	regions := make([]Region, len(names))
	var all sync.WaitGroup
	for i, name := range names {
		all.Go(func() { regions[i] = s.region(ctx, name) })
	}
	all.Wait()
	return regions
}

// settledTo implements reconcile.Reconciler.SettledTo. The holder of every slot must answer, and run a release that reports this time.
func settledTo(regions []Region) int64 {
	var all engine.StuckSummary
	for _, r := range regions {
		if r.Status != nil {
			all = all.Merge(r.Status.Stuck)
		}
	}
	if all.Slots < slot.Count {
		return 0
	}
	return all.FinishedToMillis
}

// HoldBack asks the coordinators, and gives a result of DriftStatus the verified-up-to time that Monitor.Status reports.
func (s Drift) HoldBack(ctx context.Context, status *DriftStatus) error {
	if status.VerifiedMillis == 0 {
		return nil
	}
	regions := s.askRegions(ctx, s.File.Names())
	for _, r := range regions {
		if r.Rejects {
			return fmt.Errorf("ask %s for its unfinished transactions: %s", r.Region, r.Error)
		}
	}
	status.holdBack(regions)
	return nil
}

// holdBack keeps the verified-up-to time before every decision that has not reached all its branches. Scans compare only finished transactions.
func (d *DriftStatus) holdBack(regions []Region) {
	for _, r := range regions {
		if r.Status == nil {
			continue
		}
		if since := r.Status.Stuck.UnsettledSinceMillis; since != 0 && since < d.VerifiedMillis {
			d.VerifiedMillis, d.HeldBack = since, true
		}
	}
}
