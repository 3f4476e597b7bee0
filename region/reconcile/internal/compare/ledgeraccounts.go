package compare

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"

	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/findings"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/messages"
	"github.com/lockstep-tx/lockstep/region/rowdiff"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// accountFault is what a participant's books say of an account that does not fold, or whose entries are not its transfers'.
type accountFault struct {
	Account   string   `json:"account"`
	Currency  string   `json:"currency"`
	Have      [4]int64 `json:"have"`
	Fold      [4]int64 `json:"fold"`
	Transfers [4]int64 `json:"transfers"`
	// EntriesDiffer are transfers whose entries are not their legs.
	EntriesDiffer []string `json:"entries_differ,omitempty"`
	// Phantoms are ids of entries that have no transfer; Twice are voided holds beside their branches' own.
	Phantoms []string `json:"phantoms,omitempty"`
	Twice    []struct {
		ID     string `json:"id"`
		Gid    string `json:"gid"`
		Branch string `json:"branch"`
		Minor  int64  `json:"amount"`
	} `json:"twice,omitempty"`
	// Altered are transfers that are not what was entered; null where the participant does not say.
	Altered []alteredTransfer `json:"altered"`
	// Unposted are the participant's effects that are missing in its books: it sets no counter before they are there.
	Unposted []messages.BranchKey `json:"unposted,omitempty"`
}

func (f *accountFault) balance() int64 { return (f.Have[3] - f.Have[1]) - (f.Fold[3] - f.Fold[1]) }

// byTransfers is Fold with the posted sums of the transfers.
func (f *accountFault) byTransfers() [4]int64 {
	return [4]int64{f.Fold[0], f.Transfers[1], f.Fold[2], f.Transfers[3]}
}

// check asks a participant's books for accounts that are not what their entries say, and entries that are not what their
// transfers say. Replicated accounts only become a source, because an accountScan compares all regions at once.
func (r *Scanner) check(ctx context.Context, rep *Report, region, name, endpoint string) error {
	raw, status, err := r.Call(ctx, rep, http.MethodGet, endpoint+messages.CheckPath, nil, nil)
	if status == http.StatusBadRequest {
		rep.NotRead("books of %s in %s: its accounts cannot be asked for", name, region)
		return nil
	}
	if err != nil {
		return err
	}
	if bytes.HasPrefix(raw, []byte("{")) {
		return r.addSource(rep, messages.Place{Region: region, Participant: name}, endpoint, raw)
	}
	var faults []accountFault
	if err := json.Unmarshal(raw, &faults); err != nil {
		return err
	}
	rep.Books++
	faulty := map[string]bool{}
	for i := range faults {
		faulty[faults[i].Account] = true
	}
	r.looked.faulty[messages.Place{Region: region, Participant: name}] = faulty
	lost, err := r.unposted(ctx, rep, region, name, endpoint, faults)
	if err != nil {
		return err
	}
	if lost.holds, err = r.unheld(ctx, rep, region, name, endpoint, faults); err != nil {
		return err
	}
	if err := r.notAsEntered(ctx, rep, region, name, faults); err != nil {
		return err
	}
	known := rep.explained(region, name)
	for i := range faults {
		f := &faults[i]
		if f.explainedBy(known) {
			continue
		}
		if f.Unposted = lost.missing; len(f.Unposted) > missingMax {
			f.Unposted = f.Unposted[:missingMax]
		}
		evidence, err := json.Marshal(f)
		if err != nil {
			return err
		}
		out := findings.Finding{Class: findings.AmountAltered, Region: region, Participant: name, Account: f.Account, Slot: slot.Of(f.Account), Evidence: evidence}
		out.Text, out.Repair = f.say(region)
		findings.SetComparison(&out, "account", counters(f.Have, f.Currency), counters(f.Fold, f.Currency), "the account's entries")
		findings.SetDifferences(&out, append(out.Differences, rowdiff.Values("sum of entries", counters(f.Fold, f.Currency), counters(f.byTransfers(), f.Currency))...)...)
		if len(out.Differences) == 0 { // Its entries are wrong, although their sums are right.
			findings.SetDifferences(&out, rowdiff.Of("entries that match no transfer", strings.Join(append(f.Phantoms, f.EntriesDiffer...), ", "), "none"))
		}
		if why := lost.unproven(f, faults); why != "" && out.Repair != "" {
			if out.Text, out.Repair = out.Text+"; "+why, ""; f.mayLack(faults) { // whatever else is known, or forgotten, of that transfer by and by
				out.Facts = fmt.Sprintf("a transfer may be missing; %+d; %v more than the transfers", f.balance(), f.beyond())
			} else if f.overheld() { // whichever branches are open
				out.Facts = fmt.Sprintf("a hold may be missing; %+d; %d and %d more pending than the holds", f.balance(), f.Have[0]-f.Fold[0], f.Have[2]-f.Fold[2])
			}
		}
		if len(f.EntriesDiffer) > 0 {
			out.Facts = fmt.Sprintf("%s; %+d; %v more than the transfers", strings.Join(f.EntriesDiffer, ", "), f.balance(), f.beyond())
		}
		switch {
		case len(f.Phantoms) > 0:
			out.Class, out.Repair = findings.PhantomEntry, ""
			out.Facts = fmt.Sprintf("%s; %v more than the transfers", strings.Join(f.Phantoms, ", "), f.beyond())
			out.Text = fmt.Sprintf("account %s in %s has entries of %s, and there is no such transfer; by its transfers it has %v, by its counters %v",
				f.Account, region, strings.Join(f.Phantoms, ", "), f.Transfers, f.Have)
		case f.letGoTwice(&out):
		case f.pairOf(faults):
			out.Class = findings.Compensating
		}
		rep.Findings = append(rep.Findings, out)
	}
	return nil
}

// explained is what this run's findings of branches mean for a participant's accounts.
type explained struct {
	transfers map[string]bool     // that have findings
	shifts    map[string][2]int64 // by account: debits and credits that their entries have too much
}

// explained collects the findings of a participant's branches in this run.
func (rep *Report) explained(region, participant string) explained {
	out := explained{map[string]bool{}, map[string][2]int64{}}
	for i := range rep.Findings {
		f := &rep.Findings[i]
		if f.Region != region || f.Participant != participant || f.Branch == "" {
			continue
		}
		out.transfers[f.Gid+":"+f.Branch] = true
		for account, by := range f.Scan.Shifts {
			was := out.shifts[account]
			out.shifts[account] = [2]int64{was[0] + by[0], was[1] + by[1]}
		}
	}
	return out
}

// explainedBy says whether what is wrong with an account comes of branches that have findings: its entries are wrong there, or
// its counters are what they were before the entries were changed. It is judged by itself when those are repaired.
func (f *accountFault) explainedBy(known explained) bool {
	for _, id := range f.EntriesDiffer {
		if !known.transfers[id] {
			return false
		}
	}
	by := known.shifts[f.Account]
	return len(f.EntriesDiffer) > 0 || by != [2]int64{} && f.Have[0] == f.Fold[0] && f.Have[2] == f.Fold[2] && f.Fold[1]-f.Have[1] == by[0] && f.Fold[3]-f.Have[3] == by[1]
}

// shifts says how much more than the payload's confirm does a branch's entries do, by account: debits and credits.
func shifts(b *protocol.Books, want protocol.Effect) map[string][2]int64 {
	out := map[string][2]int64{}
	add := func(account string, debit bool, n int64) {
		was := out[account]
		if debit {
			was[0] += n
		} else {
			was[1] += n
		}
		out[account] = was
	}
	add(want.Account, want.Debit, -want.Amount)
	for _, e := range b.Entries {
		if add(e.Account, e.Debit, e.Amount); e.Debit != want.Debit {
			add(e.Account, e.Debit, -want.Amount) // the other side, which the payload does not name
		}
	}
	return out
}

// letGoTwice names the branch whose cancel was done twice, where that is what less is pending than is held.
func (f *accountFault) letGoTwice(out *findings.Finding) bool {
	if f.Have[1] != f.Fold[1] || f.Have[3] != f.Fold[3] {
		return false
	}
	for _, t := range f.Twice {
		if f.Fold[0]-f.Have[0] == t.Minor || f.Fold[2]-f.Have[2] == t.Minor {
			out.Class, out.Gid, out.Branch = findings.CancelTwice, t.Gid, t.Branch
			out.Text = fmt.Sprintf("account %s in %s holds %d and %d in debits and credits by its holds, and %d and %d by its counters: branch %s of %s was cancelled twice (%s)",
				f.Account, out.Region, f.Fold[0], f.Fold[2], f.Have[0], f.Have[2], t.Branch, t.Gid, t.ID)
			return true
		}
	}
	return false
}

// pairOf says whether a fault is one of several that leave the total as it was: of another account that has as much too little
// as this has too much, or of all of the currency together. Entries that differ themselves are no part of it.
func (f *accountFault) pairOf(all []accountFault) bool {
	sum := int64(0)
	for i := range all {
		o := &all[i]
		if o.Currency != f.Currency || len(o.EntriesDiffer) > 0 {
			continue
		}
		if o.balance() == -f.balance() && f.balance() != 0 {
			return true
		}
		sum += o.balance()
	}
	return sum == 0 && f.balance() != 0 && len(all) > 1
}

// beyond is by how much the posted debits and credits are past the transfers: it stays as it is while the account goes on.
func (f *accountFault) beyond() [2]int64 {
	return [2]int64{f.Have[1] - f.Transfers[1], f.Have[3] - f.Transfers[3]}
}

// say says what is wrong and what may be done. Entries that their transfers contradict prove nothing: a person must decide.
func (f *accountFault) say(region string) (text, repair string) {
	text = fmt.Sprintf("account %s in %s is %+d %s from what its entries and holds come to", f.Account, region, f.balance(), strings.TrimSpace(f.Currency))
	if len(f.EntriesDiffer) == 0 {
		return text, "set the counters to what the entries and holds come to"
	}
	return fmt.Sprintf("%s, and its entries are not the legs of its transfers (%s): posted debits and credits are %d and %d by the counters, %d and %d by the entries, %d and %d by the transfers",
		text, strings.Join(f.EntriesDiffer, ", "), f.Have[1], f.Have[3], f.Fold[1], f.Fold[3], f.Transfers[1], f.Transfers[3]), ""
}

// counters names a ledger account's four counters.
func counters(c [4]int64, currency string) map[string]any {
	return map[string]any{"currency": currency, "debits_pending": c[0], "debits_posted": c[1], "credits_pending": c[2], "credits_posted": c[3]}
}

// This section names branches whose transfers and entries were altered together, however long ago they ended. Where counters differ, a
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
func (r *Scanner) notAsEntered(ctx context.Context, rep *Report, region, name string, faults []accountFault) error {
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
			var f *findings.Finding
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
func (t *alteredTransfer) finding(region, name string) *findings.Finding {
	f := &findings.Finding{Class: findings.LegAltered, Region: region, Gid: t.Gid, Branch: t.Branch, Participant: name, Slot: slot.Of(t.Gid),
		Text: fmt.Sprintf("transfer %s and its entries are not what was tried, by the digest of that time; what was tried is not known any more", t.ID)}
	if t.Want == nil {
		findings.SetDifferences(f, rowdiff.Of("transfer "+t.ID+" (amount, currency and accounts)", "changed", "those that the try's digest covers"))
		findings.Propose(f, "", t)
		return f
	}
	f.Class, f.Account = findings.WrongAccount, t.Want.Account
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
