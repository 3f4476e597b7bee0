package compare

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/findings"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/messages"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/rowdiff"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file finds postings that replication will never deliver, because their transaction's record does not name them at that participant.
//
// A posting that a record names is compared with every region by CompareBranches, and one of an unknown transaction is reported by unknownHolds.
// The rest are looked up in the other regions, once those have applied the transaction. So neither lag nor traffic affects the result.

// postingKey identifies a branch at a participant's database in a gidSet. No gid contains a NUL.
func postingKey(database, gid, branch string) string {
	return database + "\x00" + gid + "\x00" + branch
}

// unnamedPostings returns the postings of a database that no region's record names there. compared has some that are named.
func (r *Scanner) unnamedPostings(ctx context.Context, rep *Report, database string, postings []messages.BranchKey, compared gidSets) ([]messages.BranchKey, error) {
	if !r.IsReplicated(database) {
		return nil, nil
	}
	left := slices.DeleteFunc(postings, func(k messages.BranchKey) bool {
		return k.Gid == "" || compared.has(postingKey(database, k.Gid, k.Branch))
	})
	for _, region := range r.Regions {
		named := map[messages.BranchKey]bool{}
		for part := range slices.Chunk(left, messages.KnownMax) {
			records, err := r.RecordedBranches(ctx, rep, region, part)
			if err != nil {
				return nil, fmt.Errorf("the records in %s: %w", region, err)
			}
			for gid, branches := range records {
				for _, b := range branches {
					p, _ := r.Table.Split(b.URL)
					named[messages.BranchKey{Gid: gid, Branch: b.ID}] = p != nil && slices.ContainsFunc(p.Databases(), func(d registry.Participant) bool { return d.Name == database })
				}
			}
		}
		left = slices.DeleteFunc(left, func(k messages.BranchKey) bool { return named[k] })
	}
	return left, nil
}

// unreplicated reports the regions that lack an unnamed posting of a page.
func (r *Scanner) unreplicated(ctx context.Context, rep *Report, at messages.Place, page []findings.OpenHold, compared gidSets) error {
	postings, keys := map[messages.BranchKey]*findings.OpenHold{}, make([]messages.BranchKey, len(page))
	for i := range page {
		keys[i] = messages.BranchKey{Gid: page[i].Gid, Branch: page[i].Branch}
		postings[keys[i]] = &page[i]
	}
	unnamed, err := r.unnamedPostings(ctx, rep, at.Participant, keys, compared)
	if err != nil || len(unnamed) == 0 {
		return err
	}
	for _, region := range r.Regions {
		if region == at.Region || r.Participants(region)[at.Participant] == "" {
			continue
		}
		lacking, err := r.NotPosted(ctx, rep, messages.Place{Region: region, Participant: at.Participant}, unnamed)
		if err != nil {
			return err
		}
		for _, k := range lacking {
			if err := r.judgeUnnamed(ctx, rep, at, region, postings[k]); err != nil {
				return err
			}
		}
	}
	return nil
}

// judgeUnnamed judges a posting that a region did not have a moment ago.
func (r *Scanner) judgeUnnamed(ctx context.Context, rep *Report, source messages.Place, region string, h *findings.OpenHold) error {
	row, err := r.Row(ctx, rep, region, h.Gid)
	if err != nil {
		return fmt.Errorf("the record of %q in %s: %w", h.Gid, region, err)
	}
	if row.Row == nil || row.Row.Finish.Seq == 0 {
		known, err := r.Known(ctx, rep, []string{h.Gid}, "")
		if known[h.Gid] != "" {
			rep.open(h.Since)
		}
		return err
	}
	tx, err := r.FinishedAt(ctx, region, h.Gid, row.Row.FinishedAt)
	if err != nil {
		return fmt.Errorf("the record of %q in %s: %w", h.Gid, region, err)
	}
	if tx == nil && !row.Sound { // A trimmed or damaged record may have named it. The follow-up of its account, or the comparison of journals, reports that.
		return nil
	}
	if tx != nil && !tx.Applied {
		rep.open(h.Since)
		return nil
	}
	if tx != nil && r.branchOf(tx, source.Participant, h.Branch) != nil { // The record has arrived meanwhile.
		return nil
	}
	// Replication may have posted it since the first inspection.
	if lacking, err := r.NotPosted(ctx, rep, messages.Place{Region: region, Participant: source.Participant}, []messages.BranchKey{{Gid: h.Gid, Branch: h.Branch}}); err != nil || len(lacking) == 0 {
		return err
	}
	f := findings.Finding{Class: findings.Unreplicated, Region: region, Participant: source.Participant, Account: h.Account, Gid: h.Gid, Branch: h.Branch, Slot: slot.Of(h.Gid),
		Facts: "a posting is missing that no record names",
		Text: fmt.Sprintf("%s lacks branch %s of %s, which %s in %s; no record names that branch at %s, so it will not replicate",
			region, h.Branch, h.Gid, h.Effect, source.Region, source.Participant)}
	findings.SetDifferences(&f, rowdiff.Of("entry.state", rowdiff.Missing, protocol.Posted))
	if r.Owners[slot.Of(h.Account)].Region == region && r.hasAllBranches(tx) {
		f.Text += "; the account's home is " + region + ", so --repair cancel can remove the posting from " + source.Region
		if f.Evidence, err = json.Marshal(findings.Removal{Do: "remove", Region: source.Region, Gid: h.Gid, Branch: h.Branch, Account: h.Account}); err != nil {
			return err
		}
	}
	rep.Findings = append(rep.Findings, f)
	return nil
}

// hasAllBranches reports whether a record is neither rebuilt from its participants, nor waiting for a failed region's.
func (r *Scanner) hasAllBranches(tx *messages.Finished) bool {
	return tx != nil && r.Owners[tx.Slot].Lost == 0 &&
		!slices.ContainsFunc(tx.Branches, func(b messages.FinishedBranch) bool { return strings.HasSuffix(b.URL, protocol.Settle) })
}

// hasBeenPosted reports whether the region of a finding of class Unreplicated now has the posting.
func (r *Scanner) hasBeenPosted(ctx context.Context, f *findings.Finding) bool {
	lacking, err := r.NotPosted(ctx, &Report{}, messages.Place{Region: f.Region, Participant: f.Participant}, []messages.BranchKey{{Gid: f.Gid, Branch: f.Branch}})
	return err == nil && len(lacking) == 0
}

// hasBeenRemoved reports whether no region has the posting of such a finding any more, as after an operator has corrected an altered row.
// A missing entry alone proves nothing, because the account still includes a posting whose entry was compacted or deleted.
func (r *Scanner) hasBeenRemoved(ctx context.Context, f *findings.Finding) bool {
	records, err := r.RecordedBranches(ctx, &Report{}, f.Region, []messages.BranchKey{{Gid: f.Gid, Branch: f.Branch}})
	branches, hasRecord := records[f.Gid]
	// If the transaction has that branch at another address, its posting was due, and has been lost with a database.
	if err != nil || !hasRecord || slices.ContainsFunc(branches, func(b messages.FinishedBranch) bool { return b.ID == f.Branch }) {
		return false
	}
	for _, region := range r.Regions {
		if r.Participants(region)[f.Participant] == "" {
			continue
		}
		if lacking, err := r.NotPosted(ctx, &Report{}, messages.Place{Region: region, Participant: f.Participant}, []messages.BranchKey{{Gid: f.Gid, Branch: f.Branch}}); err != nil || len(lacking) == 0 {
			return false
		}
	}
	return r.hasSamePostings(ctx, f)
}
