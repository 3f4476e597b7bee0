package control

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/api/admin"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file reads the records that a slot's new owner has of lost transactions: those that it rebuilt from surviving participants,
// and repeats whose abort it withholds.

// rebuiltCommits returns those with a branch at a replicated participant. Their records may lack the failed region's branches, so
// replication cannot post those. No comparison finds them either: a recovered database is a copy of a region that lacks the same branches.
func (r *RecoveryRun) rebuiltCommits(ctx context.Context, participants []registry.Participant) (gids []string, _ error) {
	commits := map[string]bool{}
	for _, region := range r.present(r.s.File.Names()) {
		for _, label := range []string{txn.RebuiltLabel, txn.RestoredLabel} {
			all, err := r.list(ctx, region, url.Values{"label": {label + "=true"}})
			if err != nil {
				return nil, fmt.Errorf("list the rebuilt transactions in %s: %w", region, err)
			}
			for _, tx := range all {
				if tx.Decided() == "commit" && tx.Labels[label] != "" {
					commits[tx.Gid] = true
				}
			}
		}
	}
	for _, gid := range slices.Sorted(maps.Keys(commits)) {
		tx, err := r.transaction(ctx, gid)
		if err != nil {
			return nil, err
		}
		if slices.ContainsFunc(participants, func(p registry.Participant) bool {
			return p.EffectivePlacement() == registry.Replicated && len(branchesAt(tx, &p)) > 0
		}) {
			gids = append(gids, gid)
		}
	}
	return gids, nil
}

func (r *RecoveryRun) transaction(ctx context.Context, gid string) (tx admin.Transaction, _ error) {
	owners, err := r.s.owners(ctx)
	if err == nil {
		err = r.s.Regions.Call(ctx, owners[slot.Of(gid)].Region, http.MethodGet, withGid("/v1/transaction", gid), &tx)
	}
	if err != nil {
		return tx, fmt.Errorf("read transaction %s: %w", gid, err)
	}
	return tx, nil
}

// branchesAt returns the ids of a transaction's branches at a participant.
func branchesAt(tx admin.Transaction, p *registry.Participant) (ids []string) {
	for _, b := range tx.Branches {
		if name, _, _ := strings.Cut(strings.TrimPrefix(b.URL, registry.Scheme), "/"); name == p.Name || strings.HasPrefix(name, p.Name+".") {
			ids = append(ids, b.ID)
		}
	}
	return ids
}

// commitProven commits each transaction with a withheld abort of which some region has posted a branch. The at-risk policy has
// refused its repeat or its replay. The owner does this too, but does not ask the failed region's databases.
// A transaction that may have other branches than the lost one stays in doubt, with txn.ProvenLabel.
func (r *RecoveryRun) commitProven(ctx context.Context, participants []registry.Participant) error {
	for _, region := range r.present(r.s.File.Names()) {
		doubts, err := r.list(ctx, region, url.Values{"status": {"in-doubt"}})
		if err != nil {
			return fmt.Errorf("list the transactions in doubt in %s: %w", region, err)
		}
		for _, tx := range doubts {
			if !abortWithheld(tx) {
				continue
			}
			if err := r.commitIfPosted(ctx, region, tx.Gid, participants); err != nil {
				return err
			}
		}
	}
	return nil
}

func (r *RecoveryRun) commitIfPosted(ctx context.Context, owner, gid string, participants []registry.Participant) error {
	tx, err := r.transaction(ctx, gid)
	if err != nil {
		return err
	}
	for i := range participants {
		p := &participants[i]
		posted, err := r.postedAccounts(ctx, p, gid, branchesAt(tx, p))
		if err != nil {
			return err
		}
		if len(posted) == 0 {
			continue
		}
		reason := fmt.Sprintf("%s has posted a branch in %s", p.Name, slices.Min(slices.Collect(maps.Keys(posted))))
		query := url.Values{"gid": {gid}, "decision": {"commit"}, "reason": {reason}, "evidence": {"true"}}
		return r.s.audited(ctx, r.actor, "commit proven", gid+": "+reason, func() error {
			return r.s.Regions.Call(ctx, owner, http.MethodPost, "/v1/transaction/resolve?"+query.Encode(), &tx)
		})
	}
	return nil
}

// postedAccounts returns the regions in which a participant has confirmed one of some branches, each with that branch's account if it is known.
func (r *RecoveryRun) postedAccounts(ctx context.Context, p *registry.Participant, gid string, branches []string) (map[string]string, error) {
	if len(branches) == 0 || p.Can == nil || !p.Can.Tries {
		return nil, nil
	}
	var keys []protocol.BranchKey
	for _, id := range branches {
		keys = append(keys, protocol.BranchKey{Gid: gid, Branch: id})
	}
	posted := map[string]string{}
	for _, database := range p.Databases() {
		for _, region := range r.present(slices.Collect(maps.Keys(database.Endpoints))) {
			answers, err := r.s.participantAt(database.Endpoints[region]).Inspect(ctx, keys)
			if err != nil {
				return nil, fmt.Errorf("inspect transaction %s at %s in %s: %w", gid, database.Name, region, err)
			}
			for _, a := range answers {
				if !a.Confirmed() {
					continue
				}
				if posted[region] = ""; a.Books != nil && len(a.Books.Entries) > 0 {
					posted[region] = a.Books.Entries[0].Account
				}
			}
		}
	}
	return posted, nil
}
