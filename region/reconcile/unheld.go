package reconcile

import (
	"context"
	"fmt"
	"slices"

	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/region/format"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/findings"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/messages"
	"github.com/lockstep-tx/lockstep/region/rowdiff"
)

// This file looks for open holds that are lost in books whose counters still hold the money. To set the counters would let the payer spend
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
func (r *Scanner) unheld(ctx context.Context, rep *ScanReport, region, name, endpoint string, faults []accountFault) (out unheld, err error) {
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
func (r *Scanner) lostHold(ctx context.Context, rep *ScanReport, region, name string, b messages.BranchKey, faults []accountFault) (owed bool, err error) {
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
	tx := &Finished{Gid: b.Gid, Slot: row.Row.Slot, Commit: rec.State.Phase.Commit(), Branches: messages.BranchesOf(rec)}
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
	f := Finding{Class: EffectMissing, Region: region, Gid: b.Gid, Branch: b.Branch, Participant: name, Slot: tx.Slot, Account: want[0].Legs[0].Account,
		Text: fmt.Sprintf("the decision is %s, and the barrier has the try and no end of it, but the books have no hold: neither a confirm nor a cancel finds anything to end", findings.DecisionName(tx.Commit))}
	findings.SetDifferences(&f, rowdiff.Of("hold", rowdiff.Missing, "one that "+want[0].Legs[0].String()))
	findings.Propose(&f, "make the hold again behind its barrier row", findings.Restore{Gid: b.Gid, Branch: b.Branch, Op: "try", What: "effect", Path: a.rest, Payload: a.b.Payload})
	rep.Findings = append(rep.Findings, f)
	return true, nil
}
