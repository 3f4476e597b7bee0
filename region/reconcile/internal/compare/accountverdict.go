package compare

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/lockstep-tx/lockstep/region/reconcile/internal/findings"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/messages"
	"github.com/lockstep-tx/lockstep/region/rowdiff"
)

// This file judges and repairs the accounts of participants built on participants/replicated, by their digests in each region.

// accountDigest mirrors the summary type of participants/replicated.
type accountDigest struct {
	Unrecorded    bool                 `json:"unrecorded"`
	Unopened      bool                 `json:"unopened"`
	Adopting      bool                 `json:"adopting"`
	OpenOnUse     bool                 `json:"open_on_use"`
	Opening       string               `json:"opening"`
	Settled       string               `json:"settled"`
	Posted        string               `json:"posted"`
	EntriesDiffer bool                 `json:"entries_differ"`
	Damaged       []messages.BranchKey `json:"damaged"`
	Row           string               `json:"row"`
	Want          string               `json:"want"`

	CheckpointDiffers bool `json:"checkpoint_differs"`
	Closed            bool `json:"closed"`
	// Waiting means that the database has rejected the row, which the participant retries by itself.
	Waiting bool `json:"waiting"`

	// Differences has the wrong fields by the kind of damage. An older release names none.
	Differences map[string][]rowdiff.Difference `json:"differences"`

	Postings int64 `json:"postings"`
	Folds    int64 `json:"folds"`
	// Type is 0 for an older release, which reports no Postings either.
	Type uint32 `json:"type"`
}

// otherType reports whether two regions' programs have different fields, so that the digests of equal states may differ.
func (d *accountDigest) otherType(peer *accountDigest) bool {
	return d != nil && peer != nil && d.Type != 0 && peer.Type != 0 && d.Type != peer.Type
}

// lacksCompacted names a region that has compacted more of an account's postings than f's region has at all, or returns "".
// Replication cannot deliver those any more. Closing compacts at once, so it proves nothing.
func (all regionDigests) lacksCompacted(f *findings.Finding) string {
	local := all[f.Region][f.Account]
	for _, region := range slices.Sorted(maps.Keys(all)) {
		peer := all[region][f.Account]
		if peer.trusted() && !peer.Closed && peer.Folds > 0 && (local == nil || local.Type != 0 && local.Postings < peer.Folds) {
			return region
		}
	}
	return ""
}

// trusted reports whether the account's record can be the source of a repair.
func (d *accountDigest) trusted() bool { return d != nil && !d.Unrecorded && !d.EntriesDiffer }

// notOpen reports whether the account has neither a record nor entries.
func (d *accountDigest) notOpen() bool { return d == nil || d.Unopened }

// regionDigests holds digests by region and account.
type regionDigests map[string]map[string]*accountDigest

// source returns the region whose record may repair f's account, or "". For a replica this is the home. For a home with an
// unusable record it is a replica with the same postings.
func (all regionDigests) source(f *findings.Finding, home string) string {
	local := all[f.Region][f.Account]
	for _, region := range slices.Sorted(maps.Keys(all)) {
		peer := all[region][f.Account]
		if region == f.Region || !peer.trusted() {
			continue
		}
		if region == home || f.Region == home && local != nil && local.Unrecorded && local.Posted == peer.Posted {
			return region
		}
	}
	return ""
}

// judge returns the account's most serious problem, or "", and proposes a repair if there is a source of truth.
func (all regionDigests) judge(f *findings.Finding, home string, explained bool) string {
	from := all.source(f, home)
	local, source := all[f.Region][f.Account], all[from][f.Account]
	importing := func(problem string) string {
		if source != nil {
			findings.Propose(f, "rebuild the account from its record in "+from, findings.AccountRepair{Do: "import", Account: f.Account, From: from})
		}
		return problem
	}
	if region := all.lacksCompacted(f); region != "" {
		var has int64
		if local != nil {
			has = local.Postings
		}
		findings.SetDifferences(f, rowdiff.Of("lockstep_account (postings)", has, fmt.Sprint("at least ", all[region][f.Account].Folds)))
		return "lacks postings that " + region + " has already compacted; run lockstep participant recover " + f.Participant + " --region " + f.Region + " --force"
	}
	if local.otherType(source) {
		source = nil
	}
	if local == nil {
		for _, region := range slices.Sorted(maps.Keys(all)) {
			if peer := all[region][f.Account]; peer.trusted() && !peer.OpenOnUse {
				findings.SetDifferences(f, rowdiff.Lost("lockstep_account (row)"))
				return importing("is not open, but it is open in " + region)
			}
		}
		return ""
	}
	switch {
	case local.Unrecorded:
		findings.SetDifferences(f, local.Differences["record"]...)
		return importing("has no valid record in lockstep_account: it was never opened, or the record, or both the row and the entries that it refers to, were altered")
	case source != nil && local.Opening != source.Opening && local.Closed == source.Closed: // Closing erases part of the opening.
		findings.SetDifferences(f, rowdiff.Of("opening state (checksum)", local.Opening, source.Opening))
		return importing("was opened with a different state than in its home, " + from)
	case source != nil && local.Posted == source.Posted && (local.Settled != source.Settled || local.EntriesDiffer):
		if findings.SetDifferences(f, local.Differences["entries"]...); local.Settled != source.Settled {
			findings.SetDifferences(f, rowdiff.Of("state (checksum)", local.Settled, source.Settled))
		}
		return importing("has the same postings as its home, " + from + ", but a different state")
	case local.Want != "":
		findings.SetDifferences(f, local.Differences["row"]...)
		findings.Propose(f, "rewrite the row from the account's record", findings.AccountRepair{Do: "row", Account: f.Account})
		f.Facts = "the row differs from the record"
		if local.Row == "" {
			return fmt.Sprintf("has no row; it should be %.300s", local.Want)
		}
		return fmt.Sprintf("is %.300s; it should be %.300s", local.Row, local.Want)
	case local.CheckpointDiffers:
		findings.SetDifferences(f, local.Differences["checkpoint"]...)
		findings.Propose(f, "rewrite the checkpoint from the account's record", findings.AccountRepair{Do: "row", Account: f.Account})
		return "has a missing or altered row in lockstep_checkpoint"
	case local.EntriesDiffer && !explained:
		findings.SetDifferences(f, local.Differences["entries"]...)
		return "has missing or altered rows in lockstep_entry; scan with a longer --since to restore them from the journal"
	case len(local.Damaged) > 0:
		findings.SetDifferences(f, local.Differences["entry"]...)
		f.Class = findings.PhantomEntry
		return fmt.Sprintf("has an invalid row in lockstep_entry for branch %s of %s; review it, and delete it if no such transaction exists", local.Damaged[0].Branch, local.Damaged[0].Gid)
	}
	return ""
}

// compareDigests shows an account's row beside its record, or else its record beside that of another region.
// It keeps the differences that the participant has named.
func (all regionDigests) compareDigests(f *findings.Finding, home string) {
	named, local := f.Differences, all[f.Region][f.Account]
	record := func(d *accountDigest) any {
		if d == nil {
			return nil
		}
		return map[string]any{"valid": d.trusted(), "opening_checksum": d.Opening, "state_checksum": d.Settled, "postings_checksum": d.Posted}
	}
	if local != nil && local.Want != "" {
		findings.SetComparison(f, "row", asJSON(local.Row), asJSON(local.Want), "the account's postings")
	} else if from := all.source(f, home); from != "" {
		findings.SetComparison(f, "lockstep_account", record(local), record(all[from][f.Account]), "region "+from)
	}
	if len(named) > 0 {
		findings.SetDifferences(f, named...)
	}
}

func asJSON(s string) any {
	switch {
	case s == "":
		return nil
	case json.Valid([]byte(s)):
		return json.RawMessage(s)
	}
	return s
}
