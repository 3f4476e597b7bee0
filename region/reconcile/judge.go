package reconcile

import (
	"encoding/json"
	"fmt"

	"github.com/lockstep-tx/lockstep/region/plans"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/findings"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/messages"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/remote"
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
func (r *Scanner) judge(region, name string, a *asked, in *protocol.Inspected, want *messages.Effects) *Finding {
	n := r.Table.AccountSlot(a.b.URL, a.b.Account, a.b.Payload, a.tx.Slot)
	if p := r.Table.Named(name); p != nil && remote.BarrierOnly(p, region) {
		return r.judgeBarrier(region, p, n, a, in)
	}
	c := &branchCase{asked: a, in: in, want: want, home: r.Owners[n].Region == "" || r.Owners[n].Region == region}
	c.confirmed, c.cancelled, c.state = in.Confirmed(), in.Cancelled(), in.State()
	f := &Finding{Region: region, Gid: a.tx.Gid, Branch: a.b.ID, Participant: name, Slot: a.tx.Slot, Account: a.b.Account, Scan: findings.ScanNotes{Absent: in.Absent()}}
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
func (c *branchCase) judged(f *Finding, accountSlot int) bool {
	switch {
	case c.in.Forgotten && (c.in.Books == nil || !c.tx.Commit && c.state == "voided"):
		return false
	case c.in.Forgotten && c.tx.Commit && c.state == "posted":
		return c.posted(f)
	case c.confirmed && c.cancelled, c.state == "posted" && c.cancelled, c.state == "voided" && c.confirmed:
		f.Class, f.Text = BothApplied, fmt.Sprintf("the decision is %s, the barrier has %v and the books say %q: both were applied, and to take one back may overdraw", findings.DecisionName(c.tx.Commit), c.in.Ops, c.state)
	case c.tx.Commit && (c.cancelled || c.state == "voided"), !c.tx.Commit && (c.confirmed || c.state == "posted"):
		f.Class, f.Text = StatusFlipped, fmt.Sprintf("the decision is %s, the barrier has %v and the books say %q: evidence against evidence", findings.DecisionName(c.tx.Commit), c.in.Ops, c.state)
	case c.tx.Commit && c.confirmed && c.state == "posted":
		return c.posted(f)
	case c.tx.Commit && c.confirmed, !c.tx.Commit && c.cancelled && c.state == "pending":
		f.Class, f.Text = EffectMissing, fmt.Sprintf("the decision is %s and the barrier has it, but %s", findings.DecisionName(c.tx.Commit), c.entryProblem())
		f.Facts = fmt.Sprintf("the decision is %s and the barrier has it, but the books say %q: a repeat would run nothing", findings.DecisionName(c.tx.Commit), c.state) // Older decisions have these.
		findings.Propose(f, "do the effect again behind its barrier row", c.restore("effect"))
	case c.tx.Commit && c.state == "posted", !c.tx.Commit && c.state == "voided" && !c.cancelled:
		f.Class, f.Text = RowMissing, fmt.Sprintf("the decision is %s and the books say %q, but the barrier does not know of it: a repeat might do it again", findings.DecisionName(c.tx.Commit), c.state)
		findings.Propose(f, "write the barrier row again", c.restore("row"))
	case c.tx.Commit && c.home && c.untried():
		f.Class, f.Text = NeverTried, "the decision is commit, and the account's home has neither a barrier row nor a hold: nobody has checked that the money is there"
		if c.in.Books == nil {
			f.Text = fmt.Sprintf("the decision is commit, and the barrier of the account's home has %v and no try that ran: nobody has checked that the money is there", c.in.Ops)
		}
	case c.tx.Commit:
		f.Class, f.Text = LostConfirm, fmt.Sprintf("the decision is commit, and the branch is not confirmed here (books: %q)", c.state)
		findings.Propose(f, "send the confirm again", findings.Resend{Path: c.rest, Payload: c.b.Payload, AccountSlot: accountSlot, Commit: true})
	case c.holds() && c.movable:
		f.Class, f.Text = LostCancel, "the decision is abort, and the barrier has a try and no cancel; the books cannot be asked, and the hold may have gone when the account moved"
	case c.holds():
		f.Class, f.Text = LostCancel, "the decision is abort, and the branch still holds here"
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
func (c *branchCase) posted(f *Finding) bool {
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
	if f.Class = ConfirmTwice; !c.home {
		f.Class = AppliedTwice
	}
	f.Text = fmt.Sprintf("the payload %s once; the books have it under %s:%s and once more under %v", want, c.tx.Gid, c.b.ID, b.Again)
	findings.Propose(f, "take the second posting back by a reversal", findings.Mend{Do: "reverse", Gid: c.tx.Gid, Branch: c.b.ID, ID: b.Again[0]})
	return true
}

// otherPlan completes the finding of a branch that was posted with another plan than its record has.
func (c *branchCase) otherPlan(f *Finding) {
	f.Text += "; a failover has hidden the transaction, and its repeat was planned anew or altered"
	if c.home {
		f.Text += "; the account's home has this posting, so offset the difference with a new transaction"
		return
	}
	findings.Propose(f, "post the record's plan instead", findings.Mend{Do: findings.ReplacePlan, Gid: c.tx.Gid, Branch: c.b.ID, Path: c.rest, Payload: c.b.Payload})
}

// differs names how a posted branch's leg and entries are not what its payload says; "" where they are.
func classOfDifference(b *protocol.Books, want protocol.Effect) Class {
	if len(b.Legs) != 1 || len(b.Entries) != 2 || b.Entries[0].Debit == b.Entries[1].Debit {
		return EffectMissing // of a branch that is posted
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
		return UnitSwapped
	case want.Amount != 0 && scaled(amounts, want.Amount):
		return UnitSwapped
	case customer[0] != want.Account, customer[1] != want.Account, debit.Account != g.Debit, credit.Account != g.Credit:
		return WrongAccount
	case amounts[0] != want.Amount, amounts[1] != want.Amount, amounts[2] != want.Amount:
		return LegAltered
	case b.Altered:
		return WrongAccount // the other side's, which the payload does not name, was moved in all rows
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
