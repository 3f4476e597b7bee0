package place

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/protocol"
)

// endSuperseded cancels the branches that only a failed region's record has; see txn.State.Supersedes.
// It never posts one, because the owner's commit may have paid the same money to another account. Doubtful cases become a finding.
func (p *Place) endSuperseded(ctx context.Context, m engine.Move, theirs *record.Tx, here *txn.State) error {
	rest := withoutBranchesOf(theirs, here)
	var doubts error
	for i := range rest.State.Branches {
		b := &rest.State.Branches[i]
		if !theirs.State.Phase.Commit() || b.Cancel == "" {
			continue
		}
		switch mayBePosted, err := p.mayBePostedAtHome(ctx, theirs.State.Gid, b); {
		case err != nil:
			return fmt.Errorf("inspect branch %s: %w", b.ID, err)
		case mayBePosted:
			b.Cancel = ""
			doubts = errors.Join(doubts, fmt.Errorf("its client has repeated it without branch %s, which may be held or confirmed", b.ID))
		case !here.IsSelfContained():
			doubts = errors.Join(doubts, fmt.Errorf("its client has repeated it without branch %s, which is cancelled", b.ID))
		}
	}
	if doubts != nil && p.cfg.ListPartlyPosted != nil {
		doubts = p.cfg.ListPartlyPosted(ctx, theirs.State.Gid, doubts)
	}
	return errors.Join(doubts, p.cfg.Cancel(ctx, m, rest))
}

func (p *Place) mayBePostedAtHome(ctx context.Context, gid txn.Gid, b *txn.Branch) (bool, error) {
	endpoint := p.witness(gid, b)
	if !isHTTP(endpoint) { // Nobody can say.
		return true, nil
	}
	found, err := protocol.Client{HTTP: p.cfg.HTTP, Endpoint: endpoint}.Inspect(ctx, []protocol.BranchKey{{Gid: string(gid), Branch: string(b.ID)}})
	return err != nil || found[0].Confirmed(), err
}

// withoutBranchesOf returns a failed region's record in which only the branches that the owner does not have can be cancelled.
// The others stay in place, because branches refer to each other by index.
func withoutBranchesOf(theirs *record.Tx, here *txn.State) *record.Tx {
	rest := record.Tx{State: theirs.State}
	rest.State.Branches = slices.Clone(rest.State.Branches)
	for i := range rest.State.Branches {
		b := &rest.State.Branches[i]
		if slices.ContainsFunc(here.Branches, func(own txn.Branch) bool { return own.ID == b.ID }) {
			b.Cancel = ""
		}
	}
	return &rest
}
