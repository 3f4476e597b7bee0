package compare

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/lockstep-tx/lockstep/region/plans"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/findings"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/messages"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/remote"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/rowdiff"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// branchCase is one branch as tier 3 judges it: what was decided, what the barrier has, what the books have, what the payload says.
type branchCase struct {
	*asked
	in        *protocol.Inspected
	want      *messages.Effects
	home      bool // the account's home is here
	confirmed bool
	cancelled bool
	state     string
	movable   bool // its accounts may have moved away and come back
	// keepsPayloads means that the participant has replicated accounts, whose entries can be replaced by a payload.
	keepsPayloads bool
}

// tried says whether the barrier proves that the branch's try ran here: a row that a cancel or a fence has written keeps one away.
func (c *branchCase) tried() bool { return c.in.Tried() }

// untried says whether nobody has checked here that the money is there. Where the books cannot be asked, only the try's own row
// says that somebody has.
func (c *branchCase) untried() bool {
	if c.in.Books == nil {
		return !c.tried()
	}
	return c.state == "" && len(c.in.Ops) == 0
}

// holds says whether a branch still holds here that was not cancelled. Without books the barrier's rows say it.
func (c *branchCase) holds() bool {
	if c.in.Books == nil {
		return c.home && c.tried() && !c.cancelled
	}
	return c.state == "pending"
}

// judge compares a decision with what a participant has of one of its branches.
func (r *Scanner) judge(region, name string, a *asked, in *protocol.Inspected, want *messages.Effects) *findings.Finding {
	n := r.Table.AccountSlot(a.b.URL, a.b.Account, a.b.Payload, a.tx.Slot)
	if p := r.Table.Named(name); p != nil && remote.BarrierOnly(p, region) {
		return r.judgeBarrier(region, p, n, a, in)
	}
	c := &branchCase{asked: a, in: in, want: want, home: r.Owners[n].Region == "" || r.Owners[n].Region == region}
	c.confirmed, c.cancelled, c.state = in.Confirmed(), in.Cancelled(), in.State()
	f := &findings.Finding{Region: region, Gid: a.tx.Gid, Branch: a.b.ID, Participant: name, Slot: a.tx.Slot, Account: a.b.Account, Scan: findings.ScanNotes{Absent: in.Absent()}}
	if f.Account == "" && want.Known && len(want.Legs) > 0 {
		f.Account = want.Legs[0].Account
	}
	if p, _ := r.Table.Split(a.b.URL); p != nil && p.Can != nil {
		c.movable = p.Can.Movable && in.Books == nil
		c.keepsPayloads = p.Can.History
	}
	if !c.judged(f, n) {
		return nil
	}
	c.compareBranch(f)
	if f.Evidence == nil { // for whoever decides; the payload is in what would be sent again
		f.Evidence, _ = json.Marshal(map[string]any{"decision": findings.DecisionName(a.tx.Commit), "says": want, "has": in,
			"resend": findings.Resend{Path: a.rest, Payload: a.b.Payload, AccountSlot: n, Commit: a.tx.Commit}}) // maps and texts
	}
	return f
}

// judged fills in what is wrong; false where nothing is.
func (c *branchCase) judged(f *findings.Finding, accountSlot int) bool {
	switch {
	case c.in.Forgotten && (c.in.Books == nil || !c.tx.Commit && c.state == "voided"):
		return false
	case c.in.Forgotten && c.tx.Commit && c.state == "posted":
		return c.posted(f)
	case c.confirmed && c.cancelled, c.state == "posted" && c.cancelled, c.state == "voided" && c.confirmed:
		f.Class, f.Text = findings.BothApplied, fmt.Sprintf("the decision is %s, the barrier has %v and the books say %q: both were applied, and to take one back may overdraw", findings.DecisionName(c.tx.Commit), c.in.Ops, c.state)
	case c.tx.Commit && (c.cancelled || c.state == "voided"), !c.tx.Commit && (c.confirmed || c.state == "posted"):
		f.Class, f.Text = findings.StatusFlipped, fmt.Sprintf("the decision is %s, the barrier has %v and the books say %q: evidence against evidence", findings.DecisionName(c.tx.Commit), c.in.Ops, c.state)
	case c.tx.Commit && c.confirmed && c.state == "posted":
		return c.posted(f)
	case c.tx.Commit && c.confirmed, !c.tx.Commit && c.cancelled && c.state == "pending":
		f.Class, f.Text = findings.EffectMissing, fmt.Sprintf("the decision is %s and the barrier has it, but %s", findings.DecisionName(c.tx.Commit), c.entryProblem())
		f.Facts = fmt.Sprintf("the decision is %s and the barrier has it, but the books say %q: a repeat would run nothing", findings.DecisionName(c.tx.Commit), c.state) // Older decisions have these.
		findings.Propose(f, "do the effect again behind its barrier row", c.restore("effect"))
	case c.tx.Commit && c.state == "posted", !c.tx.Commit && c.state == "voided" && !c.cancelled:
		f.Class, f.Text = findings.RowMissing, fmt.Sprintf("the decision is %s and the books say %q, but the barrier does not know of it: a repeat might do it again", findings.DecisionName(c.tx.Commit), c.state)
		findings.Propose(f, "write the barrier row again", c.restore("row"))
	case c.tx.Commit && c.home && c.untried():
		f.Class, f.Text = findings.NeverTried, "the decision is commit, and the account's home has neither a barrier row nor a hold: nobody has checked that the money is there"
		if c.in.Books == nil {
			f.Text = fmt.Sprintf("the decision is commit, and the barrier of the account's home has %v and no try that ran: nobody has checked that the money is there", c.in.Ops)
		}
	case c.tx.Commit:
		f.Class, f.Text = findings.LostConfirm, fmt.Sprintf("the decision is commit, and the branch is not confirmed here (books: %q)", c.state)
		findings.Propose(f, "send the confirm again", findings.Resend{Path: c.rest, Payload: c.b.Payload, AccountSlot: accountSlot, Commit: true})
	case c.holds() && c.movable:
		f.Class, f.Text = findings.LostCancel, "the decision is abort, and the barrier has a try and no cancel; the books cannot be asked, and the hold may have gone when the account moved"
	case c.holds():
		f.Class, f.Text = findings.LostCancel, "the decision is abort, and the branch still holds here"
		findings.Propose(f, "send the cancel again", findings.Resend{Path: c.rest, Payload: c.b.Payload, AccountSlot: accountSlot})
	default:
		return false
	}
	return true
}

func (c *branchCase) restore(what string) findings.Restore {
	op := "cancel"
	if c.tx.Commit {
		op = "confirm"
	}
	return findings.Restore{Gid: c.tx.Gid, Branch: c.b.ID, Op: op, What: what, Path: c.rest, Payload: c.b.Payload}
}

// posted judges a branch that all have as confirmed: whether its rows are what its payload says, once. Where the participant
// does not say, or a branch has several legs, its book's own check is all there is.
func (c *branchCase) posted(f *findings.Finding) bool {
	b := c.in.Books
	if b == nil || !c.want.Known || len(c.want.Legs) != 1 || len(b.Legs) > 1 {
		return false
	}
	want := c.want.Legs[0]
	f.Account = want.Account
	if f.Class = classOfDifference(b, want); f.Class != "" {
		f.Scan.Shifts = shifts(b, want)
		f.Text = fmt.Sprintf("the payload %s; the books have the legs %v and the entries %v", want, b.Legs, b.Entries)
		if c.keepsPayloads || plans.Has(c.b.Payload) {
			c.otherPlan(f)
			return true
		}
		findings.Propose(f, "set the transfer and its entries to what the payload says, where the try's digest proves it",
			findings.Mend{Do: "legs", Gid: c.tx.Gid, Branch: c.b.ID, Want: c.want.Legs})
		return true
	}
	if len(b.Again) == 0 {
		return false
	}
	if f.Class = findings.ConfirmTwice; !c.home {
		f.Class = findings.AppliedTwice
	}
	f.Text = fmt.Sprintf("the payload %s once; the books have it under %s:%s and once more under %v", want, c.tx.Gid, c.b.ID, b.Again)
	findings.Propose(f, "take the second posting back by a reversal", findings.Mend{Do: "reverse", Gid: c.tx.Gid, Branch: c.b.ID, ID: b.Again[0]})
	return true
}

// otherPlan completes the finding of a branch that was posted with another plan than its record has.
func (c *branchCase) otherPlan(f *findings.Finding) {
	f.Text += "; a failover has hidden the transaction, and its repeat was planned anew or altered"
	if c.home {
		f.Text += "; the account's home has this posting, so offset the difference with a new transaction"
		return
	}
	findings.Propose(f, "post the record's plan instead", findings.Mend{Do: findings.ReplacePlan, Gid: c.tx.Gid, Branch: c.b.ID, Path: c.rest, Payload: c.b.Payload})
}

// differs names how a posted branch's leg and entries are not what its payload says; "" where they are.
func classOfDifference(b *protocol.Books, want protocol.Effect) findings.Class {
	if len(b.Legs) != 1 || len(b.Entries) != 2 || b.Entries[0].Debit == b.Entries[1].Debit {
		return findings.EffectMissing // of a branch that is posted
	}
	g := b.Legs[0]
	debit, credit := b.Entries[0], b.Entries[1]
	if !debit.Debit {
		debit, credit = credit, debit
	}
	customer := []string{g.Credit, credit.Account}
	if want.Debit {
		customer = []string{g.Debit, debit.Account}
	}
	amounts := []int64{g.Amount, debit.Amount, credit.Amount}
	switch {
	case g.Currency != want.Currency, debit.Currency != want.Currency, credit.Currency != want.Currency:
		return findings.UnitSwapped
	case want.Amount != 0 && scaled(amounts, want.Amount):
		return findings.UnitSwapped
	case customer[0] != want.Account, customer[1] != want.Account, debit.Account != g.Debit, credit.Account != g.Credit:
		return findings.WrongAccount
	case amounts[0] != want.Amount, amounts[1] != want.Amount, amounts[2] != want.Amount:
		return findings.LegAltered
	case b.Altered:
		return findings.WrongAccount // the other side's, which the payload does not name, was moved in all rows
	}
	return ""
}

// scaled says whether one of the amounts is the right one times or by a power of ten: in another unit.
func scaled(amounts []int64, want int64) bool {
	for _, n := range amounts {
		for k := int64(10); k <= 10_000; k *= 10 {
			if n == want*k || n > 0 && n*k == want {
				return true
			}
		}
	}
	return false
}

// This section compares shared and pinned participants. They have no replicas, so only decisions and barrier rows are compared.

// judgeBarrier compares a decision with the barrier rows in the region that has the data of account slot n.
// It proposes no repair: a missing row does not prove that the participant's own tables lack the effect.
func (r *Scanner) judgeBarrier(region string, p *registry.Participant, n int, a *asked, in *protocol.Inspected) *findings.Finding {
	confirmed := in.Confirmed()
	_, cancelled := in.Ops["cancel"]
	agrees := confirmed && !cancelled
	if !a.tx.Commit {
		agrees = !confirmed && (cancelled || !in.Tried())
	}
	if agrees || in.Forgotten || p.DataRegion(n, r.Owners[n], r.RegionName) != region {
		return nil
	}
	f := &findings.Finding{Class: findings.RowMissing, Region: region, Participant: p.Name, Gid: a.tx.Gid, Branch: a.b.ID, Slot: a.tx.Slot, Account: a.b.Account,
		Text: fmt.Sprintf("the decision is %s, but the barrier has these rows: %s; check the participant's data", findings.DecisionName(a.tx.Commit), rowNames(in.Ops))}
	findings.SetDifferences(f, barrierDifferences(a.tx.Commit, in.Ops)...)
	if confirmed && cancelled {
		f.Class = findings.BothApplied
	} else if confirmed || cancelled {
		f.Class = findings.StatusFlipped
	}
	return f
}

// lostSlot returns a finding if an ended branch is not recorded under its account's slot, and otherwise nil.
// A handover would leave that branch behind, and the new home would accept a late try in spite of its cancel.
func (r *Scanner) lostSlot(ctx context.Context, rep *Report, region, name string, a *asked, in *protocol.Inspected) (*findings.Finding, error) {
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
	f := &findings.Finding{Class: findings.RowMissing, Region: region, Participant: name, Gid: a.tx.Gid, Branch: a.b.ID, Account: account, Slot: a.tx.Slot, Scan: findings.ScanNotes{At: a.tx.At},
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
