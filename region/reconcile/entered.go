package reconcile

import (
	"context"
	"fmt"

	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/findings"
	"github.com/lockstep-tx/lockstep/region/rowdiff"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file names branches whose transfers and entries were altered together, however long ago they ended. Where counters differ, a
// participant lists them by the digests of their tries; they are set right before a counter is.

// alteredTransfer is a transfer that is not what was entered, as a participant tells it.
type alteredTransfer struct {
	ID     string `json:"id"`
	Gid    string `json:"gid"`
	Branch string `json:"branch"`
	// Want is what was entered, where the digest proves it, and Now the account that it was moved to.
	Want *protocol.Effect `json:"want,omitempty"`
	Now  string           `json:"now,omitempty"`
	Legs int              `json:"legs"`
}

// notAsEntered finds the branches of altered transfers, in any window.
func (r *Scanner) notAsEntered(ctx context.Context, rep *ScanReport, region, name string, faults []accountFault) error {
	found := rep.branchesFound(region, name)
	for i := range faults {
		for k := range faults[i].Altered {
			t := &faults[i].Altered[k]
			key := [2]string{t.Gid, t.Branch}
			if t.Gid == "" || found[key] {
				continue // without a branch it is the account's: the participant refuses to set its counters
			}
			found[key] = true
			row, err := r.Row(ctx, rep, region, t.Gid)
			if err != nil {
				return fmt.Errorf("the record of %q in %s: %w", t.Gid, region, err)
			}
			var f *Finding
			if row.Row != nil && row.Row.Finish.Seq > 0 && row.Row.FinishedAt < rep.horizon {
				var err error
				if f, _, err = r.branchNow(ctx, rep, region, name, t.Gid, t.Branch, row.Row.FinishedAt); err != nil {
					return err
				}
			}
			if f == nil { // no payload is kept, or it does not tell: the digest does
				f = t.finding(region, name)
			}
			rep.Findings = append(rep.Findings, *f)
		}
	}
	return nil
}

// finding is what the digest alone proves of a transfer.
func (t *alteredTransfer) finding(region, name string) *Finding {
	f := &Finding{Class: LegAltered, Region: region, Gid: t.Gid, Branch: t.Branch, Participant: name, Slot: slot.Of(t.Gid),
		Text: fmt.Sprintf("transfer %s and its entries are not what was tried, by the digest of that time; what was tried is not known any more", t.ID)}
	if t.Want == nil {
		findings.SetDifferences(f, rowdiff.Of("transfer "+t.ID+" (amount, currency and accounts)", "changed", "those that the try's digest covers"))
		findings.Propose(f, "", t)
		return f
	}
	f.Class, f.Account = WrongAccount, t.Want.Account
	f.Text = fmt.Sprintf("the digest of its try proves that transfer %s %s; the books have it on %s", t.ID, t.Want, t.Now)
	findings.SetDifferences(f, rowdiff.Of("transfer.account", t.Now, t.Want.Account))
	f.Scan.Shifts = shifts(&protocol.Books{Entries: []protocol.Effect{{Account: t.Now, Amount: t.Want.Amount, Debit: t.Want.Debit}}}, *t.Want)
	if t.Legs > 1 {
		findings.Propose(f, "", t)
		return f
	}
	findings.Propose(f, "set the transfer and its entries to what the try's digest proves", findings.Mend{Do: "legs", Gid: t.Gid, Branch: t.Branch, Want: []protocol.Effect{*t.Want}})
	return f
}
