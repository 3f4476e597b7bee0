package compare

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"

	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/region/format"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/findings"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/messages"
	"github.com/lockstep-tx/lockstep/region/rowdiff"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This section looks for effects that are missing in books whose counters are right: a transfer is lost whole, and nothing in the books
// contradicts the entries that are left. Only the barrier knows of it, and its table may have other participants' branches too: the
// records say whose one is. The effect is done again before a counter is set.

// unposted is what a participant's barrier has as confirmed, and its books have not posted.
type unposted struct {
	blind   bool                 // it cannot say
	cleaned bool                 // the barrier may have forgotten others
	missing []messages.BranchKey // its own
	unknown []messages.BranchKey // no record says whose
	holds   unheld
}

// missingMax bounds what a finding names of effects that come before its repair.
const missingMax = 100

// short says whether an account's entries come to less than its counters, as they do where an effect is missing.
func (f *accountFault) short() bool { return f.Have[1] > f.Fold[1] || f.Have[3] > f.Fold[3] }

// mayLack says whether a missing transfer may explain a fault: it has two sides, and the other one's account is short too.
func (f *accountFault) mayLack(all []accountFault) bool {
	return slices.ContainsFunc(all, func(o accountFault) bool {
		return o.Account != f.Account && o.Currency == f.Currency &&
			(f.Have[1] > f.Fold[1] && o.Have[3] > o.Fold[3] || f.Have[3] > f.Fold[3] && o.Have[1] > o.Fold[1])
	})
}

// unproven says why entries prove no counter of an account yet; "" where they do.
func (u *unposted) unproven(f *accountFault, all []accountFault) string {
	const newer = " cannot be asked: run a newer version of the participants' library"
	switch {
	case u.blind && f.short():
		return "whether an effect is missing in its books" + newer
	case u.holds.blind && f.overheld():
		return "whether a hold is missing in its books" + newer
	case len(u.holds.list) > 0 && f.overheld():
		return fmt.Sprintf("branch %s of %s is tried and not ended, and the books have no hold of it: what is pending may be its money",
			u.holds.list[0].Branch, u.holds.list[0].Gid)
	case f.Altered == nil:
		return "whether transfers were altered together with their entries" + newer
	case len(u.missing) > missingMax:
		return fmt.Sprintf("%d effects are missing in its books, and are done again first", len(u.missing))
	case len(u.unknown) > 0 && f.mayLack(all):
		return fmt.Sprintf("branch %s of %s is confirmed and not posted, and no record says whose it is (%d such branches): it may be what the entries lack",
			u.unknown[0].Branch, u.unknown[0].Gid, len(u.unknown))
	case u.cleaned && f.mayLack(all):
		return "a lost payment leaves two accounts so, and the barrier may have forgotten it: rows of it were cleaned, or it cannot say"
	}
	return ""
}

// unposted finds branches that are confirmed and not posted, where an account has a fault that may come of one.
func (r *Scanner) unposted(ctx context.Context, rep *Report, region, name, endpoint string, faults []accountFault) (out unposted, err error) {
	if !slices.ContainsFunc(faults, func(f accountFault) bool { return f.short() }) {
		return out, nil
	}
	if out.blind, err = r.lacking(ctx, rep, region, name, endpoint+protocol.Unposted, &out); err != nil || out.blind {
		return out, err
	}
	if out.cleaned, err = r.cleaned(ctx, rep, endpoint); err != nil { // after the rows were looked for
		return out, err
	}
	if err := r.missing(ctx, rep, region, name, out.missing); err != nil {
		return out, err
	}
	out.withoutUnproven(rep.Findings, region, name)
	return out, nil
}

// withoutUnproven counts the branches whose record no chain proves among those of which no record says anything. They are not done again
// by themselves, and a person may leave them so: only counters that they may explain wait for them.
func (u *unposted) withoutUnproven(found []findings.Finding, region, name string) {
	unproven := map[messages.BranchKey]bool{}
	for i := range found {
		if f := &found[i]; f.Unproven && f.Region == region && f.Participant == name {
			unproven[messages.BranchKey{Gid: f.Gid, Branch: f.Branch}] = true
		}
	}
	all := u.missing
	u.missing = nil
	for _, b := range all {
		if unproven[b] {
			u.unknown = append(u.unknown, b)
		} else {
			u.missing = append(u.missing, b)
		}
	}
}

// lacking reads all pages of branches that a participant's barrier proves and its books lack; blind: it cannot say.
func (r *Scanner) lacking(ctx context.Context, rep *Report, region, name, address string, into *unposted) (blind bool, err error) {
	for after := (messages.BranchKey{}); ; {
		raw, status, err := r.Call(ctx, rep, http.MethodGet, fmt.Sprintf("%s?gid=%s&branch=%s", address, url.QueryEscape(after.Gid), url.QueryEscape(after.Branch)), nil, nil)
		if status == http.StatusBadRequest || status == http.StatusNotFound {
			return true, nil
		}
		if err != nil {
			return false, err
		}
		var page []messages.BranchKey
		if err := json.Unmarshal(raw, &page); err != nil {
			return false, err
		}
		if len(page) == 0 || page[len(page)-1] == after { // an older version has one page
			return false, nil
		}
		after = page[len(page)-1]
		if err := r.whose(ctx, rep, region, name, page, into); err != nil {
			return false, err
		}
	}
}

// cleaned says whether a participant's barrier may have forgotten rows; one of an earlier version may have.
func (r *Scanner) cleaned(ctx context.Context, rep *Report, endpoint string) (out bool, err error) {
	raw, status, err := r.Call(ctx, rep, http.MethodGet, endpoint+protocol.Cleaned, nil, nil)
	if status == http.StatusBadRequest || status == http.StatusNotFound {
		return true, nil
	}
	if err != nil {
		return false, err
	}
	err = json.Unmarshal(raw, &out)
	return out, err
}

// whose leaves out the branches that are other participants' by their records.
func (r *Scanner) whose(ctx context.Context, rep *Report, region, name string, page []messages.BranchKey, into *unposted) error {
	records, err := r.RecordedBranches(ctx, rep, region, page)
	if err != nil {
		return fmt.Errorf("whose the branches are that %s has not posted: %w", name, err)
	}
	for _, b := range page {
		owner := ""
		for _, known := range records[b.Gid] {
			if p, _ := r.Table.SplitDatabase(known.URL, known.Account, known.Payload, slot.Of(b.Gid)); known.ID == b.Branch && p != nil {
				owner = p.Name
			}
		}
		switch owner {
		case name:
			into.missing = append(into.missing, b)
		case "":
			into.unknown = append(into.unknown, b)
		}
	}
	return nil
}

// missing makes findings of a participant's branches that its books lack.
func (r *Scanner) missing(ctx context.Context, rep *Report, region, name string, list []messages.BranchKey) error {
	found := rep.branchesFound(region, name)
	for _, b := range list {
		if found[[2]string{b.Gid, b.Branch}] {
			continue
		}
		row, err := r.Row(ctx, rep, region, b.Gid)
		if err != nil {
			return fmt.Errorf("the record of %q in %s: %w", b.Gid, region, err)
		}
		if row.Row == nil || row.Row.Finish.Seq == 0 || row.Row.FinishedAt >= rep.horizon {
			continue
		}
		f, _, err := r.branchNow(ctx, rep, region, name, b.Gid, b.Branch, row.Row.FinishedAt)
		if err != nil {
			return err
		}
		if f != nil {
			rep.Findings = append(rep.Findings, *f)
		}
	}
	return nil
}

// This section looks for open holds that are lost in books whose counters still hold the money. To set the counters would let the payer spend
// it before the confirm comes. Once the transaction is decided its record has the payload, and the hold is made again; until then the
// counters wait.

// unheld is what a participant's barrier has as tried and not ended, and its books have nothing of.
type unheld struct {
	blind bool                 // it cannot say
	list  []messages.BranchKey // its own, and those of which no record says whose they are; not all where they are many
}

// overheld says whether an account's counters have more pending than its holds, as they do where one is lost.
func (f *accountFault) overheld() bool { return f.Have[0] > f.Fold[0] || f.Have[2] > f.Fold[2] }

// holds says whether an account's counters have a payload's effect pending beyond its holds.
func (f *accountFault) holds(want protocol.Effect) bool {
	side := 2
	if want.Debit {
		side = 0
	}
	return f.Account == want.Account && f.Currency == want.Currency && f.Have[side]-f.Fold[side] >= want.Amount
}

// unheld finds branches whose holds are lost, where an account has a fault that may come of one.
func (r *Scanner) unheld(ctx context.Context, rep *Report, region, name, endpoint string, faults []accountFault) (out unheld, err error) {
	if !slices.ContainsFunc(faults, func(f accountFault) bool { return f.overheld() }) {
		return out, nil
	}
	var found unposted
	if out.blind, err = r.lacking(ctx, rep, region, name, endpoint+protocol.Unheld, &found); err != nil {
		return out, err
	}
	for _, b := range append(found.missing, found.unknown...) {
		if len(out.list) > missingMax {
			break // the others are looked at when these are there again
		}
		owed, err := r.lostHold(ctx, rep, region, name, b, faults)
		if err != nil {
			return out, err
		}
		if owed {
			out.list = append(out.list, b)
		}
	}
	return out, nil
}

// lostHold makes a finding of a decided branch whose hold is lost, where counters prove that there was one: a try may do other things than
// hold, and is not done again then. owed is false where nothing is to be held here: the account's home is
// elsewhere, and took the hold along, or the transaction has ended in an abort.
func (r *Scanner) lostHold(ctx context.Context, rep *Report, region, name string, b messages.BranchKey, faults []accountFault) (owed bool, err error) {
	row, err := r.Row(ctx, rep, region, b.Gid)
	if err != nil {
		return true, fmt.Errorf("the record of %q in %s: %w", b.Gid, region, err)
	}
	switch {
	case row.Row == nil: // not decided, or another region's
		return true, nil
	case (row.Sound || row.Trimmed) && row.Row.Finish.Seq > 0 && !row.Row.Phase.Commit():
		return false, nil
	case !row.Sound: // it is found and set right first
		return true, nil
	}
	rec, err := record.FromParts(row.Row.Closed, row.Row.Progress, row.Row.Decision, row.Row.Finish, row.Row.DecisionEpoch, row.Row.FinishEpoch)
	if format.MustKeep(err) {
		return true, fmt.Errorf("the record of %q in %s: %w", b.Gid, region, err)
	}
	if err != nil {
		return true, nil //nolint:nilerr // the same
	}
	tx := &messages.Finished{Gid: b.Gid, Slot: row.Row.Slot, Commit: rec.State.Phase.Commit(), Branches: messages.BranchesOf(rec)}
	a := r.branchOf(tx, name, b.Branch)
	if a == nil {
		return true, nil
	}
	n := r.Table.AccountSlot(a.b.URL, a.b.Account, a.b.Payload, tx.Slot)
	if home := r.Owners[n].Region; home != "" && home != region {
		return false, nil
	}
	_, want, err := r.facts(ctx, rep, r.Participants(region)[name], []asked{*a})
	if err != nil {
		return true, err
	}
	if !slices.ContainsFunc(want[0].Legs, func(leg protocol.Effect) bool {
		return slices.ContainsFunc(faults, func(f accountFault) bool { return f.holds(leg) })
	}) {
		return true, nil
	}
	f := findings.Finding{Class: findings.EffectMissing, Region: region, Gid: b.Gid, Branch: b.Branch, Participant: name, Slot: tx.Slot, Account: want[0].Legs[0].Account,
		Text: fmt.Sprintf("the decision is %s, and the barrier has the try and no end of it, but the books have no hold: neither a confirm nor a cancel finds anything to end", findings.DecisionName(tx.Commit))}
	findings.SetDifferences(&f, rowdiff.Of("hold", rowdiff.Missing, "one that "+want[0].Legs[0].String()))
	findings.Propose(&f, "make the hold again behind its barrier row", findings.Restore{Gid: b.Gid, Branch: b.Branch, Op: "try", What: "effect", Path: a.rest, Payload: a.b.Payload})
	rep.Findings = append(rep.Findings, f)
	return true, nil
}
