package reconcile

import (
	"context"
	"fmt"
	"slices"

	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/findings"
	"github.com/lockstep-tx/lockstep/region/rowdiff"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// lostSlot returns a finding if an ended branch is not recorded under its account's slot, and otherwise nil.
// A handover would leave that branch behind, and the new home would accept a late try in spite of its cancel.
func (r *Scanner) lostSlot(ctx context.Context, rep *ScanReport, region, name string, a *asked, in *protocol.Inspected) (*Finding, error) {
	// A failover's tombstone names no account, and a settlement has only the transaction's slot.
	if in.Slots == nil || in.Forgotten || in.Ops["try"] == "fence" || slices.Contains(in.Slots, a.tx.Slot) {
		return nil, nil
	}
	account := r.Table.Account(a.b.URL, a.b.Account, a.b.Payload)
	if account == "" || slices.Contains(in.Slots, slot.Of(account)) || isReleasedStray(in) {
		return nil, nil
	}
	// A client may have named another account than the payload's. A late try would go to the payload's, whose slot has the cancel.
	if own := r.Table.Account(a.b.URL, "", a.b.Payload); own != "" && in.Ops["cancel"] != "" && slices.Contains(in.Slots, slot.Of(own)) {
		return nil, nil
	}
	record, err := r.Row(ctx, rep, region, a.tx.Gid)
	if err != nil {
		return nil, fmt.Errorf("the record of %q in %s: %w", a.tx.Gid, region, err)
	}
	// Participants record no slots before the deployment has an arbiter. An altered record proves no account.
	if record.Row == nil || !record.Sound || slot.Epoch(record.Row.DecisionEpoch) <= slot.FirstEpoch {
		return nil, nil
	}
	f := &Finding{Class: RowMissing, Region: region, Participant: name, Gid: a.tx.Gid, Branch: a.b.ID, Account: account, Slot: a.tx.Slot, Scan: findings.ScanNotes{At: a.tx.At},
		Text: fmt.Sprintf("lockstep_touched does not list the branch under slot %d, so a handover would leave it behind", slot.Of(account))}
	recorded := rowdiff.Missing
	if len(in.Slots) > 0 {
		recorded = fmt.Sprint(in.Slots[0])
	}
	findings.SetDifferences(f, rowdiff.Of("lockstep_touched.slot", recorded, slot.Of(account)))
	// If the slot has moved without the cancel, a repair in this region would hide that from later scans.
	if home := r.Owners[slot.Of(account)].Region; home != region && in.Ops["cancel"] != "" {
		there, _, err := r.facts(ctx, rep, r.Table.Named(name).Endpoints[home], []asked{*a})
		if err != nil {
			return nil, fmt.Errorf("branch %s of %q in %s: %w", a.b.ID, a.tx.Gid, home, err)
		}
		// The client's own try was for another account, whose slot has brought the rows here. The home keeps a late try out.
		isOfOtherAccount := len(in.Slots) > 0 && (in.Tried() || slices.Contains(there[0].Slots, in.Slots[0]))
		if isOfOtherAccount && there[0].Ops["cancel"] != "" {
			return nil, nil
		}
		if there[0].Ops["cancel"] == "" && !there[0].Forgotten {
			f.Text += "; its home " + home + " lacks the cancel, so send the cancel there and scan again"
			return f, nil
		}
	}
	findings.Propose(f, "record the branch's slot again", map[string]string{"what": "slot", "gid": f.Gid, "branch": f.Branch, "account": account})
	return f, nil
}

// isReleasedStray reports whether a cancelled branch is recorded under the slot of the account that its entry names.
// If the transaction names another account, a client has tried the branch for the wrong one, and no row was lost.
// A late try for the transaction's account would be released as a stray hold too.
func isReleasedStray(in *protocol.Inspected) bool {
	return in.Ops["cancel"] != "" && in.Books != nil && in.Books.Account != "" && slices.Contains(in.Slots, slot.Of(in.Books.Account))
}
