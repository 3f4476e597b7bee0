package control

import (
	"context"
	"fmt"
)

// manualRecovery is an operator's recovery. It may follow a failover that has lost commits, so it asks for consent and replays them.
type manualRecovery struct{ *RecoveryRun }

func (r manualRecovery) steps() []recoveryStep {
	return []recoveryStep{
		{"check the region", r.awaitRegion},
		{"recover its unreplicated transactions", r.settle},
		{"catch up", func(ctx context.Context) error { return r.catchUp(ctx, r.s.members.copyAccounts) }},
		{"check for transactions in doubt", r.checkDoubts},
		{"replay lost transactions", r.replayLost},
		{"compare the regions", func(ctx context.Context) error { return r.compare(ctx, DefaultScanRequest()) }},
		{"fail back", r.failBack},
		{"verify", r.verify},
	}
}

func (r manualRecovery) permitChange(ctx context.Context, change string) error {
	return r.s.uncover(ctx, r.actor, r.req.Region, change)
}

func (r manualRecovery) permitGiveUp(ctx context.Context, loss *Loss) error {
	if !r.req.DisksLost {
		r.showLoss(loss)
		return fail(ConsentRequired, Action{}, "%s has started without its transaction records; start it on its own disks, or confirm that they are lost; nothing was given up", r.req.Region)
	}
	if err := r.permitChange(ctx, giveUpChange); err != nil {
		return err
	}
	return r.s.recordLoss(ctx, r.actor, r.req.Region, loss)
}

func (r manualRecovery) describeGiveUp(slots int) string {
	return fmt.Sprintf("the unreplicated transactions of %d slots of %s are declared lost", slots, r.req.Region)
}

func (r manualRecovery) unsettled(ctx context.Context) (*Divergences, error) {
	return r.s.divergentOutcomes(ctx)
}

func (r manualRecovery) settleDivergences(ctx context.Context) error { return r.postDivergences(ctx) }
