package control

import (
	"context"
	"fmt"
	"time"

	"github.com/lockstep-tx/lockstep/region/survival"
)

// automaticRejoin is a coordinator's recovery of a region after a complete failover, which has lost nothing.
// A covered region may be promoted during any step, so each step is harmless in a current region or asks permitChange.
type automaticRejoin struct {
	*RecoveryRun
	// source is the coordinator's region.
	source string
	// member is the region's entry in the roster when the recovery began.
	member survival.Member
}

func (r automaticRejoin) steps() []recoveryStep {
	catchUp := func(ctx context.Context) error { return r.catchUp(ctx, r.s.members.definitionsFor(r.member)) }
	return []recoveryStep{
		{"check the region", r.awaitRegion},
		{"hand back its slots", r.seedingIfNeeded(r.settle)},
		{"catch up", r.seedingIfNeeded(r.treatingFailures(catchUp))},
		{"check for transactions in doubt", r.checkDoubts},
		{"complete the failover", r.completeFailover},
		{"compare and verify the regions", r.compareAndVerify},
	}
}

// permitChange proves that the other regions have every commit, and that nothing can promote this one.
func (r automaticRejoin) permitChange(ctx context.Context, change string) error {
	ctx, cancel := r.s.within(ctx)
	defer cancel()
	owners, err := r.s.Arbiter.Owners(ctx)
	if err != nil {
		return err
	}
	roster, _, err := r.s.Arbiter.Roster(ctx)
	if err != nil {
		return err
	}
	if err := roster.CheckTakeover(r.req.Region, r.source, owners); err != nil {
		return fail(ConsentRequired, Action{Kind: ShowStatus}, "the data of %s is left unchanged, because %w", r.req.Region, err)
	}
	if ownedBy(owners, r.req.Region) > 0 {
		return fail(ConsentRequired, Action{Kind: ShowStatus}, "the data of %s is left unchanged, because it still owns slots", r.req.Region)
	}
	if roster.Regions[r.req.Region].Covered {
		return &coveredError{change}
	}
	return nil
}

func (r automaticRejoin) permitGiveUp(ctx context.Context, _ *Loss) error {
	return r.permitChange(ctx, giveUpChange)
}

func (r automaticRejoin) describeGiveUp(slots int) string {
	return fmt.Sprintf("%d slots of %s are rebuilt from the current regions, which have every commit", slots, r.req.Region)
}

func (r automaticRejoin) unsettled(ctx context.Context) (*Divergences, error) {
	all, err := r.s.divergentOutcomes(ctx)
	if err != nil {
		return nil, err
	}
	return all, r.closeExpired(ctx, all)
}

// settleDivergences stops at a commit that a complete failover cannot have left.
func (r automaticRejoin) settleDivergences(ctx context.Context) error {
	all, err := r.s.divergentOutcomes(ctx)
	if err != nil {
		return err
	}
	for _, d := range all.Transactions {
		if d.Theirs == "commit" && d.Ours != "commit" {
			return fail(Conflict, Action{Kind: ListDivergence}, "%s has committed %s, which is %s in %s, although the failover should have lost nothing; nothing was posted", d.Origin, d.Gid, d.Ours, d.Owner)
		}
	}
	return r.postDivergences(ctx)
}

// completeFailover removes the recovery markers of a region whose stores were empty. It replays only a loss that an operator has declared.
func (r automaticRejoin) completeFailover(ctx context.Context) error {
	switch {
	case r.keepsPolicy():
		return r.liftPolicy(ctx, nil)
	case r.report.Loss != "":
		return r.replayLost(ctx)
	}
	return nil
}

// compareAndVerify overlaps the two. A verification that fails may have needed the comparison's repairs, so it is repeated.
func (r automaticRejoin) compareAndVerify(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	early := make(chan error, 1)
	go func() { early <- r.verifyOnce(ctx) }()
	if err := r.compareChanges(ctx); err != nil {
		return err
	}
	if err := <-early; err != nil {
		return r.verify(ctx)
	}
	return nil
}

// leftMargin allows for the time between a region's failure and its removal from the roster.
const leftMargin = time.Minute

// compareChanges compares an intact region only from the time it left. It could be promoted without any comparison, and the
// scanner compares the rest.
func (r automaticRejoin) compareChanges(ctx context.Context) error {
	isIntact, err := r.s.isIntact(ctx, r.req.Region, r.member)
	if err != nil {
		return err
	}
	req := DefaultScanRequest()
	if isIntact {
		away := max(0, time.Since(time.UnixMilli(r.member.LeftMillis)))
		req.SinceMillis, req.Incremental = min(req.SinceMillis, (away+leftMargin).Milliseconds()), true
	}
	return r.compare(ctx, req)
}
