package reconcile

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/rowdiff"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file finds postings that replication will never deliver, because their transaction's record does not name them at that participant.
//
// A posting that a record names is compared with every region by tier3, and one of an unknown transaction is reported by unknownHolds.
// The rest are looked up in the other regions, once those have applied the transaction. So neither lag nor traffic affects the result.

// postingKey identifies a branch at a participant's database in a gidSet. No gid contains a NUL.
func postingKey(database, gid, branch string) string {
	return database + "\x00" + gid + "\x00" + branch
}

// isReplicated reports whether every region must have the postings of a database.
func (r *Reconciler) isReplicated(database string) bool {
	p := r.Table.Named(database)
	return len(r.Regions) > 1 && p != nil && p.EffectivePlacement() == registry.Replicated
}

// unnamedPostings returns the postings of a database that no region's record names there. compared has some that are named.
func (r *Reconciler) unnamedPostings(ctx context.Context, rep *Report, database string, postings []branchKey, compared gidSets) ([]branchKey, error) {
	if !r.isReplicated(database) {
		return nil, nil
	}
	left := slices.DeleteFunc(postings, func(k branchKey) bool { return k.Gid == "" || compared.has(postingKey(database, k.Gid, k.Branch)) })
	for _, region := range r.Regions {
		named := map[branchKey]bool{}
		for part := range slices.Chunk(left, knownMax) {
			records, err := r.recordedBranches(ctx, rep, region, part)
			if err != nil {
				return nil, fmt.Errorf("the records in %s: %w", region, err)
			}
			for gid, branches := range records {
				for _, b := range branches {
					p, _ := r.Table.Split(b.URL)
					named[branchKey{gid, b.ID}] = p != nil && slices.ContainsFunc(p.Databases(), func(d registry.Participant) bool { return d.Name == database })
				}
			}
		}
		left = slices.DeleteFunc(left, func(k branchKey) bool { return named[k] })
	}
	return left, nil
}

// recordedBranches returns, by gid, the branches in a region's records. It leaves out the transactions without a readable decision.
func (r *Reconciler) recordedBranches(ctx context.Context, rep *Report, region string, of []branchKey) (records map[string][]FinishedBranch, _ error) {
	gids := map[string]bool{}
	for _, k := range of {
		gids[k.Gid] = true
	}
	body, err := json.Marshal(slices.Sorted(maps.Keys(gids)))
	if err != nil {
		return nil, err
	}
	raw, err := r.Ask.Post(ctx, region, "/v1/drift/branches", body)
	if rep.Bytes += len(raw) + len(body); err != nil {
		return nil, err
	}
	return records, json.Unmarshal(raw, &records)
}

// unreplicated reports the regions that lack an unnamed posting of a page.
func (r *Reconciler) unreplicated(ctx context.Context, rep *Report, at place, page []openHold, compared gidSets) error {
	postings, keys := map[branchKey]*openHold{}, make([]branchKey, len(page))
	for i := range page {
		keys[i] = branchKey{page[i].Gid, page[i].Branch}
		postings[keys[i]] = &page[i]
	}
	unnamed, err := r.unnamedPostings(ctx, rep, at.participant, keys, compared)
	if err != nil || len(unnamed) == 0 {
		return err
	}
	for _, region := range r.Regions {
		if region == at.region || r.participants(region)[at.participant] == "" {
			continue
		}
		lacking, err := r.notPosted(ctx, rep, place{region, at.participant}, unnamed)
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
func (r *Reconciler) judgeUnnamed(ctx context.Context, rep *Report, source place, region string, h *openHold) error {
	var row RowAnswer
	if err := r.get(ctx, rep, region, "/v1/drift/row?gid="+escape(h.Gid), &row); err != nil {
		return fmt.Errorf("the record of %q in %s: %w", h.Gid, region, err)
	}
	if row.Row == nil || row.Row.Finish.Seq == 0 {
		known, err := r.known(ctx, rep, []string{h.Gid}, "")
		if known[h.Gid] != "" {
			rep.open(h.Since)
		}
		return err
	}
	tx, err := r.finishedAt(ctx, region, h.Gid, row.Row.FinishedAt)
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
	if tx != nil && r.branchOf(tx, source.participant, h.Branch) != nil { // The record has arrived meanwhile.
		return nil
	}
	// Replication may have posted it since the first inspection.
	if lacking, err := r.notPosted(ctx, rep, place{region, source.participant}, []branchKey{{h.Gid, h.Branch}}); err != nil || len(lacking) == 0 {
		return err
	}
	f := Finding{Class: Unreplicated, Region: region, Participant: source.participant, Account: h.Account, Gid: h.Gid, Branch: h.Branch, Slot: slot.Of(h.Gid),
		Facts: "a posting is missing that no record names",
		Text: fmt.Sprintf("%s lacks branch %s of %s, which %s in %s; no record names that branch at %s, so it will not replicate",
			region, h.Branch, h.Gid, h.posting, source.region, source.participant)}
	f.differs(rowdiff.Of("entry.state", rowdiff.Missing, protocol.Posted))
	if r.Owners[slot.Of(h.Account)].Region == region && r.hasAllBranches(tx) {
		f.Text += "; the account's home is " + region + ", so --repair cancel can remove the posting from " + source.region
		if f.Evidence, err = json.Marshal(removal{Do: "remove", Region: source.region, Gid: h.Gid, Branch: h.Branch, Account: h.Account}); err != nil {
			return err
		}
	}
	rep.Findings = append(rep.Findings, f)
	return nil
}

// hasAllBranches reports whether a record is neither rebuilt from its participants, nor waiting for a failed region's.
func (r *Reconciler) hasAllBranches(tx *Finished) bool {
	return tx != nil && r.Owners[tx.Slot].Lost == 0 &&
		!slices.ContainsFunc(tx.Branches, func(b FinishedBranch) bool { return strings.HasSuffix(b.URL, protocol.Settle) })
}

// removal is the evidence of a posting that only a replica has. It is also the request to that replica.
type removal struct {
	Do      string `json:"do"`
	Region  string `json:"region"`
	Gid     string `json:"gid"`
	Branch  string `json:"branch"`
	Account string `json:"account"`
}

// removeUnreplicated carries out an operator's decision. The participant refuses it if it has become the account's home.
func (r *Reconciler) removeUnreplicated(ctx context.Context, f *Finding) (string, error) {
	var order removal
	if err := json.Unmarshal(f.Evidence, &order); err != nil {
		return "", fmt.Errorf("the finding's evidence: %w", err)
	}
	lacking, err := r.notPosted(ctx, &Report{}, place{f.Region, f.Participant}, []branchKey{{f.Gid, f.Branch}})
	if err != nil {
		return "", err
	}
	if len(lacking) == 0 {
		return "", fmt.Errorf("%w: %s has the posting by now; scan again", ErrRefused, f.Region)
	}
	atReplica := *f
	atReplica.Region = order.Region
	outcome, err := r.atParticipant(ctx, &atReplica, protocol.Mend)
	if err != nil {
		return "", err
	}
	var answer struct {
		NeedsImport bool `json:"needs_import"`
	}
	if err := json.Unmarshal([]byte(outcome), &answer); err != nil {
		return "", fmt.Errorf("decode the answer of %s in %s: %w", f.Participant, order.Region, err)
	}
	if !answer.NeedsImport {
		return outcome, nil
	}
	if atReplica.Evidence, err = json.Marshal(accountRepair{Do: "import", Account: f.Account, From: f.Region}); err != nil {
		return "", err
	}
	if outcome, err = r.mendAccount(ctx, &atReplica); err != nil {
		return "", fmt.Errorf("the posting's entry is removed in %s, but the account's state still includes it; repeat this decision to copy the state from %s: %w", order.Region, f.Region, err)
	}
	return outcome, nil
}

// notPosted returns the branches whose postings a database does not prove.
func (r *Reconciler) notPosted(ctx context.Context, rep *Report, at place, branches []branchKey) (lacking []branchKey, _ error) {
	found, err := r.inspectAt(ctx, rep, at, branches)
	for i := range found {
		if !found[i].Posted() {
			lacking = append(lacking, branches[i])
		}
	}
	return lacking, err
}

// inspectAt returns what a database has of each branch.
func (r *Reconciler) inspectAt(ctx context.Context, rep *Report, at place, branches []branchKey) (all []inspected, _ error) {
	for part := range slices.Chunk(branches, inspectAtOnce) {
		question, err := json.Marshal(part)
		if err != nil {
			return nil, err
		}
		var found []inspected
		raw, _, err := r.call(ctx, rep, http.MethodPost, r.participants(at.region)[at.participant]+protocol.Inspect, question, nil)
		if err == nil {
			err = json.Unmarshal(raw, &found)
		}
		if err == nil && len(found) != len(part) {
			err = fmt.Errorf("%d answers to %d questions", len(found), len(part))
		}
		if err != nil {
			return nil, fmt.Errorf("inspect %s in %s: %w", at.participant, at.region, err)
		}
		all = append(all, found...)
	}
	return all, nil
}

// hasBeenPosted reports whether the region of a finding of class Unreplicated now has the posting.
func (r *Reconciler) hasBeenPosted(ctx context.Context, f *Finding) bool {
	lacking, err := r.notPosted(ctx, &Report{}, place{f.Region, f.Participant}, []branchKey{{f.Gid, f.Branch}})
	return err == nil && len(lacking) == 0
}

// hasBeenRemoved reports whether no region has the posting of such a finding any more, as after an operator has corrected an altered row.
// A missing entry alone proves nothing, because the account still includes a posting whose entry was compacted or deleted.
func (r *Reconciler) hasBeenRemoved(ctx context.Context, f *Finding) bool {
	records, err := r.recordedBranches(ctx, &Report{}, f.Region, []branchKey{{f.Gid, f.Branch}})
	branches, hasRecord := records[f.Gid]
	// If the transaction has that branch at another address, its posting was due, and has been lost with a database.
	if err != nil || !hasRecord || slices.ContainsFunc(branches, func(b FinishedBranch) bool { return b.ID == f.Branch }) {
		return false
	}
	for _, region := range r.Regions {
		if r.participants(region)[f.Participant] == "" {
			continue
		}
		if lacking, err := r.notPosted(ctx, &Report{}, place{region, f.Participant}, []branchKey{{f.Gid, f.Branch}}); err != nil || len(lacking) == 0 {
			return false
		}
	}
	return r.hasSamePostings(ctx, f)
}
