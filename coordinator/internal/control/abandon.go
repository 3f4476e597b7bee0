package control

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/coordinator/internal/text"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file gives up the unreplicated transactions of a failed region without that region.

// AbandonRequest gives up the unreplicated transactions of a failed region whose disks are gone.
type AbandonRequest struct {
	From string `json:"from"`
	// ConfirmRegion repeats From.
	ConfirmRegion string `json:"confirm_region"`
	Why           string `json:"why"`
	DryRun        bool   `json:"dry_run,omitempty"`
	// RequirePosted keeps the at-risk policy while there is an open case. Otherwise each case is only reported and audited.
	RequirePosted bool `json:"require_posted,omitempty"`
	// Progress, if set, receives the steps of the replay.
	Progress func(string) `json:"-"`
}

// Abandoned counts the slots whose recovery ends.
type Abandoned struct {
	Slots int `json:"slots"`
	// Loss is nil if there are no such slots.
	Loss *Loss `json:"loss,omitempty"`
	// Cases lists the transactions that may be only partly posted, and what could not be searched. A dry run does not look for them.
	Cases []string `json:"cases,omitempty"`

	changes []arbiter.Change
}

// Abandon replays the lost transactions that the other regions have logged, and then ends the recovery of every slot that was
// taken from a region. With ConsentRequired, Conflict and Incomplete it also returns a result.
func (s Recovery) Abandon(ctx context.Context, a Actor, req AbandonRequest) (*Abandoned, error) {
	if err := authorize(a); err != nil {
		return nil, err
	}
	out, err := s.planAbandon(ctx, req.From)
	switch {
	case err != nil, req.DryRun:
		return out, err
	case req.ConfirmRegion != req.From:
		return out, fail(ConsentRequired, Action{}, "type the region's name to give up its unreplicated transactions; nothing was written").in("confirm_region")
	}
	if out.Slots > 0 {
		// A promotion finds the slots whose journal must be cut by their recovery markers, which are removed below.
		if err := s.uncover(ctx, a, req.From, giveUpChange); err != nil {
			return out, err
		}
		out.Cases = s.replayAtSurvivors(ctx, a, req, out)
	}
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if len(out.Cases) > 0 && req.RequirePosted {
		return out, fail(Conflict, Action{}, "the at-risk policy still applies because of open cases (%d): %s; nothing was given up, and any replayed transactions stay posted", len(out.Cases), out.Cases[0])
	}
	for _, description := range out.Cases {
		if err := s.Audit(ctx, a, "open case", description, ""); err != nil {
			return out, fail(Incomplete, Action{}, "%w", err)
		}
	}
	ctx, cancel := s.within(ctx)
	defer cancel()
	// The changes compare each owner, so a slot that was failed over again since the search keeps its policy.
	if err := s.audited(ctx, a, "settle", fmt.Sprintf("%s: the unreplicated transactions of %d slots of %s are declared lost", req.Why, out.Slots, req.From), func() error {
		if err := s.recordLoss(ctx, a, req.From, out.Loss); err != nil {
			return err
		}
		return s.changeOwners(ctx, out.changes)
	}); err != nil {
		return out, fail(Incomplete, Action{}, "%w", err)
	}
	return out, nil
}

// planAbandon changes nothing.
func (s Recovery) planAbandon(ctx context.Context, region string) (*Abandoned, error) {
	ctx, cancel := s.within(ctx)
	defer cancel()
	dep, err := s.Arbiter.Deployment(ctx)
	if err != nil {
		return nil, err
	}
	index := dep.Index(region)
	if index == 0 {
		return nil, invalid("from", "%q is not one of the regions %v", region, dep.Regions)
	}
	owners, err := s.Arbiter.Owners(ctx)
	if err != nil {
		return nil, err
	}
	var changes []arbiter.Change
	for n, owner := range owners {
		if owner.LostBy(index) == 0 {
			continue
		}
		settled, err := owner.Recovered(index)
		if err != nil {
			return nil, fail(Busy, Action{Kind: Resume}, "slot %d: %w", n, err)
		}
		changes = append(changes, arbiter.Change{Slot: n, From: owner, To: settled})
	}
	out := &Abandoned{Slots: len(changes), changes: changes}
	if len(changes) > 0 {
		if out.Loss, err = s.lossOf(ctx, index, changes); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// covers reports whether a transaction is in a slot that is given up. The region may keep other slots, with their records.
func (p *Abandoned) covers(gid string) bool {
	return slices.ContainsFunc(p.changes, func(c arbiter.Change) bool { return c.Slot == slot.Of(gid) })
}

// replayAtSurvivors returns the open cases. Once the at-risk policy has ended, the accounts of each can spend that money again.
func (s Recovery) replayAtSurvivors(ctx context.Context, a Actor, req AbandonRequest, plan *Abandoned) []string {
	r := &RecoveryRun{s: s, actor: a, progress: req.Progress, absent: []string{req.From},
		req: RecoverRequest{Region: req.From, Reason: req.Why, WaitMillis: decisionWait.Milliseconds()}}
	if r.progress == nil {
		r.progress = func(string) {}
	}
	return slices.Concat(r.unreplayed(ctx, plan), r.undecided(ctx, plan), r.displaced(ctx, plan), r.divergent(ctx, plan))
}

func (r *RecoveryRun) unreplayed(ctx context.Context, plan *Abandoned) (cases []string) {
	var lost []*lostTransaction
	participants, err := r.s.Participants(ctx)
	if err == nil {
		lost, err = r.findLost(ctx, participants)
	}
	lost = slices.DeleteFunc(lost, func(tx *lostTransaction) bool { return !plan.covers(tx.gid) })
	if err == nil && len(lost) > 0 {
		err = r.replayLogged(ctx, participants, lost)
	}
	if err != nil {
		cases = append(cases, "lost transactions may not be posted"+because(err))
	}
	if r.searchIncomplete {
		cases = append(cases, "the search for lost transactions is incomplete; check that every surviving region and participant answers")
	}
	for _, tx := range lost {
		if !tx.replayed {
			cases = append(cases, tx.gid+" may be only partly posted; send its original request again")
		}
	}
	return cases
}

// undecided leaves out withheld aborts: the end of the policy releases them, and displaced lists those whose gid has a posting.
func (r *RecoveryRun) undecided(ctx context.Context, plan *Abandoned) (cases []string) {
	for _, region := range r.present(r.s.File.Names()) {
		doubts, err := r.list(ctx, region, url.Values{"status": {"in-doubt"}})
		if err != nil {
			cases = append(cases, "the transactions in doubt in "+region+" are unknown"+because(err))
		}
		for _, tx := range doubts {
			if plan.covers(tx.Gid) && !abortWithheld(tx) {
				cases = append(cases, text.Escape(tx.Gid)+" is in doubt, and its client may have seen a commit; resolve it (docs/runbooks/in-doubt.md)")
			}
		}
	}
	return cases
}

// displaced lists the lost commits whose gids are taken by repeats that have not committed. No scan reports them as lost,
// because they seem to have a record.
func (r *RecoveryRun) displaced(ctx context.Context, plan *Abandoned) (cases []string) {
	const unknown = "repeats may hide transactions that are only partly posted"
	participants, err := r.s.Participants(ctx)
	if err != nil {
		return []string{unknown + because(err)}
	}
	gids, err := r.possibleRepeats(ctx, plan)
	if err != nil {
		return []string{unknown + because(err)}
	}
	cases = make([]string, len(gids))
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(settleAtOnce)
	for i, gid := range gids {
		group.Go(func() error {
			if isPosted, err := r.hasPosting(ctx, participants, gid); err != nil || !isPosted {
				return err
			}
			tx, err := r.transaction(ctx, gid) // It may have committed since it was listed.
			if err == nil && tx.Decided() != "commit" {
				cases[i] = text.Escape(gid) + " may be only partly posted, and a repeat that has not committed has its gid (docs/runbooks/in-doubt.md)"
			}
			return err
		})
	}
	if err := group.Wait(); err != nil {
		cases = append(cases, unknown+because(err))
	}
	return slices.DeleteFunc(cases, func(description string) bool { return description == "" })
}

// possibleRepeats leaves out the transactions that undecided lists.
func (r *RecoveryRun) possibleRepeats(ctx context.Context, plan *Abandoned) ([]string, error) {
	gids := map[string]bool{}
	for _, region := range r.present(r.s.File.Names()) {
		for _, query := range []url.Values{{"status": {"prepared", "running", "aborting"}}, {"status": {"in-doubt"}}, {"label": {txn.ProvenLabel + "=true"}}} {
			all, err := r.list(ctx, region, query)
			if err != nil {
				return nil, fmt.Errorf("list the transactions in %s: %w", region, err)
			}
			for _, tx := range all {
				if plan.covers(tx.Gid) && tx.Mode == txn.ModeTCC.String() && tx.Decided() != "commit" && (tx.Status != "in-doubt" || abortWithheld(tx)) {
					gids[tx.Gid] = true
				}
			}
		}
	}
	return slices.Sorted(maps.Keys(gids)), nil
}

// hasPosting reports whether a surviving replicated database has posted any branch of a gid. An older participant cannot say.
func (r *RecoveryRun) hasPosting(ctx context.Context, participants []registry.Participant, gid string) (bool, error) {
	ctx, cancel := r.s.within(ctx)
	defer cancel()
	query := protocol.CommitQuery{Gid: gid, Branches: []protocol.QueriedBranch{}, Repeat: true}
	for _, p := range participants {
		if p.EffectivePlacement() != registry.Replicated {
			continue
		}
		for _, database := range p.Databases() {
			for _, region := range r.present(slices.Collect(maps.Keys(database.Endpoints))) {
				var answer protocol.CommitAnswer
				err := r.s.participantAt(database.Endpoints[region]).Post(ctx, protocol.Confirmable, query, &answer)
				if err != nil && !protocol.HasStatus(err, http.StatusNotFound, http.StatusMethodNotAllowed, http.StatusNotImplemented) {
					return false, fmt.Errorf("ask %s in %s: %w", database.Name, region, err)
				} else if answer.AnyPosted {
					return true, nil
				}
			}
		}
	}
	return false, nil
}

// divergent lists the commits that a survivor has from beyond the seals.
func (r *RecoveryRun) divergent(ctx context.Context, plan *Abandoned) (cases []string) {
	all, err := r.s.divergentOutcomes(ctx)
	if err != nil {
		return []string{"the divergent transactions are unknown" + because(err)}
	}
	for _, u := range all.unanswered {
		if !slices.Contains(r.absent, u.region) {
			cases = append(cases, "the divergent transactions are unknown: "+text.Escape(u.text))
		}
	}
	for _, d := range all.Transactions {
		if plan.covers(d.Gid) && d.Theirs == "commit" {
			cases = append(cases, text.Escape(d.Gid)+" was committed by "+d.Origin+" and is not posted in every region (docs/runbooks/divergence.md)")
		}
	}
	return cases
}
