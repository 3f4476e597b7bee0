package place

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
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
			note, err := p.blockStayed(ctx, theirs.State.Gid, b)
			if err != nil {
				return err
			}
			doubts = errors.Join(doubts, fmt.Errorf("its client has repeated it without branch %s, which may be held or confirmed%s", b.ID, note))
		case !here.IsSelfContained():
			doubts = errors.Join(doubts, fmt.Errorf("its client has repeated it without branch %s, which is cancelled", b.ID))
		}
	}
	if doubts != nil && p.cfg.ListPartlyPosted != nil {
		doubts = p.cfg.ListPartlyPosted(ctx, theirs.State.Gid, doubts)
	}
	return errors.Join(doubts, p.cfg.Cancel(ctx, m, rest))
}

// endIfRestoredOtherwise completes txn.State.Supersedes for a restored commit, whose payloads only the participants can compare.
// The owner has answered that its confirms of those payloads have ended, so the postings show its version.
func (p *Place) endIfRestoredOtherwise(ctx context.Context, m engine.Move, theirs *record.Tx) (isSuperseded bool, _ error) {
	if p.cfg.AltersPostings == nil {
		return false, nil
	}
	stored, err := p.Forward(ctx, m.Owner.Region, engine.Request{Gid: theirs.State.Gid, Want: engine.WantAccepted, Border: true})
	if err != nil || !stored.State.IsRestored() {
		return false, err
	}
	if differs, err := p.cfg.AltersPostings(ctx, &theirs.State); err != nil || !differs {
		return false, err
	}
	return true, p.endSuperseded(ctx, m, theirs, &stored.State)
}

// listAlteredAtHome lists a commit that has reused the id of a branch which is posted at an account that has stayed in this region.
// A recovery replaces such a posting only in a replica.
func (p *Place) listAlteredAtHome(ctx context.Context, theirs, here *txn.State) (doubts error) {
	for i := range theirs.Branches {
		lost := &theirs.Branches[i]
		own := here.OtherVersionOf(lost)
		if own == nil || lost.Message || !theirs.Phase.Commit() {
			continue
		}
		if differs, err := p.isPostedOtherwise(ctx, theirs.Gid, lost, own); err != nil {
			return fmt.Errorf("compare branch %s with its posting: %w", lost.ID, err)
		} else if differs {
			note, err := p.blockStayed(ctx, theirs.Gid, lost)
			if err != nil {
				return err
			}
			doubts = errors.Join(doubts, fmt.Errorf("its client has repeated it with another branch %s, and the original stays posted at its home in %s%s", lost.ID, p.cfg.Self, note))
		}
	}
	if doubts != nil && p.cfg.ListPartlyPosted != nil {
		return p.cfg.ListPartlyPosted(ctx, theirs.Gid, doubts)
	}
	return doubts
}

var transientStatuses = []int{http.StatusRequestTimeout, http.StatusTooEarly, http.StatusTooManyRequests,
	http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout}

// blockStayed stops the debits of a replicated account in this region whose posting contradicts the commit, and returns a suffix for the finding.
// The block names no branch, because that posting would end it. Drift repair lifts it once the account is equal in all regions.
func (p *Place) blockStayed(ctx context.Context, gid txn.Gid, b *txn.Branch) (note string, _ error) {
	table, owners := p.registry.Table(), p.owners.Load()
	if table == nil || owners == nil {
		return "", nil
	}
	part, _ := table.Split(b.Confirm)
	n := table.AccountSlot(b.Confirm, b.Account, b.Payload, slot.Of(string(gid)))
	if part == nil || part.EffectivePlacement() != registry.Replicated || owners[n].Region != p.cfg.Self {
		return "", nil
	}
	const unblocked = "; its account could NOT be blocked"
	account, endpoint := table.Account(b.Confirm, b.Account, b.Payload), part.DatabaseOf(n).Endpoints[p.cfg.Self]
	if account == "" || !isHTTP(endpoint) {
		return unblocked, nil
	}
	order := map[string]string{"do": "block", "account": account, "cause": fmt.Sprintf("it has posted branch %s of %s, which the committed repeat lacks or alters", b.ID, gid)}
	switch err := (protocol.Client{HTTP: p.cfg.HTTP, Endpoint: endpoint}).Post(ctx, protocol.Repair, order, nil); {
	case errors.As(err, new(*protocol.StatusError)) && !protocol.HasStatus(err, transientStatuses...): // It may be older, or lack the table of blocks. That must not stall the recovery.
		return fmt.Sprintf("%s: %v", unblocked, err), nil
	case err != nil:
		return "", fmt.Errorf("block the account of branch %s: %w", b.ID, err)
	}
	return fmt.Sprintf("; account %q is blocked", account), nil
}

// isPostedOtherwise reports whether the home of a lost branch is in this region, and has posted it with another effect than own.
func (p *Place) isPostedOtherwise(ctx context.Context, gid txn.Gid, lost, own *txn.Branch) (bool, error) {
	table, owners := p.registry.Table(), p.owners.Load()
	if table == nil || owners == nil {
		return false, errUnknown
	}
	slotOf := func(b *txn.Branch) int {
		return table.AccountSlot(b.Confirm, b.Account, b.Payload, slot.Of(string(gid)))
	}
	part, _ := table.Split(lost.Confirm)
	if part == nil || part.EffectivePlacement() != registry.Replicated || owners[slotOf(lost)].Region != p.cfg.Self {
		return false, nil
	}
	other, path := table.Split(own.Confirm)
	if other == nil || other.Name != part.Name || part.DatabaseOf(slotOf(own)).Name != part.DatabaseOf(slotOf(lost)).Name {
		return p.mayBePostedAtHome(ctx, gid, lost)
	}
	query := protocol.CommitQuery{Gid: string(gid), Repeat: true, Branches: []protocol.QueriedBranch{{ID: string(own.ID), Path: path, Payload: own.Payload, Slot: slotOf(own)}}}
	var answer protocol.CommitAnswer
	err := protocol.Client{HTTP: p.cfg.HTTP, Endpoint: part.DatabaseOf(slotOf(lost)).Endpoints[p.cfg.Self]}.Post(ctx, protocol.Confirmable, query, &answer)
	if protocol.HasStatus(err, http.StatusNotFound, http.StatusMethodNotAllowed, http.StatusNotImplemented) { // An older participant cannot compare.
		return p.mayBePostedAtHome(ctx, gid, lost)
	}
	return slices.Contains(answer.Differing, string(lost.ID)), err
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
