package posting

import (
	"cmp"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// Purpose is why a branch is sent. It is the only source of differences between the senders' requests.
type Purpose int

const (
	// Replicate is the first delivery to a replica. It needs no evidence. The participant knows whether another sender may have come first.
	Replicate Purpose = iota
	// Resend is a delivery in bulk that may be a repeat. It needs no evidence. The participant may defer it to read the account's entries.
	Resend
	// Finish sends one operation without evidence. The caller knows that the try has run before it asks for Posted.
	Finish
	// Repair posts or releases a branch that a database lacks. The participant reads the account's entries.
	Repair
	// Overrule is Repair for a commit that wins over a cancel.
	Overrule
	// Recover replays a call that a database has acknowledged before it was restored from a backup.
	Recover
)

// DeliveryOf returns the purpose of replication's first attempt to deliver a transaction. owner is that of the transaction's slot.
//
// After a failover has lost a gid's record, a client may run that gid again. The second run has another BegunAt, so a participant
// that has posted the first would not recognize it. Only an epoch that is known to have begun without a loss has no such runs.
func DeliveryOf(tx *txn.State, owner slot.Owner) Purpose {
	if owner.Status == slot.Active && !MayBeSecondRun(tx, owner) {
		return Replicate
	}
	return Resend
}

// MayBeSecondRun reports whether a transaction's epoch may have begun with a loss; see DeliveryOf.
func MayBeSecondRun(tx *txn.State, owner slot.Owner) bool {
	return uint64(owner.Epoch) != tx.Epoch || owner.Forced() || tx.MayRepeat()
}

// ClockMargin allows for the difference between a participant's clock and the coordinators'.
const ClockMargin = time.Minute

// Evidence is what is known of a branch in a database.
type Evidence struct {
	// Found is nil if the database was not inspected.
	Found *protocol.Inspected
	// Received means that the database is known to have had the call, so that missing rows were cleaned.
	Received bool
}

// Decision is what to do for a record. With no calls and no reason, the goal is reached.
type Decision struct {
	// Reopen means that the branch's cancel must be removed before the calls.
	Reopen bool
	// Calls must succeed in order.
	Calls []*engine.Call
	// Stop is not empty if nothing may be sent.
	Stop Reason
}

// Done reports whether the evidence proves that the goal is reached.
func (d Decision) Done() bool { return d.Stop == "" && len(d.Calls) == 0 }

// Decide returns what brings a record to its goal. It is pure.
//
// No call posts twice, however stale the evidence is: the participant checks the branch's rows in the call's own local transaction.
// If those rows are lost, replicated accounts still have the count and the sum of their postings, and compare them with their
// entries wherever the call may be a repeat. Evidence is needed where nothing else would stop a repeat, and to prove the result.
func Decide(r Record, e Evidence, purpose Purpose) Decision {
	if e.Found == nil {
		if purpose == Overrule || purpose == Repair && r.Apply == "" {
			return Decision{Stop: Uninspectable}
		}
		return r.send(purpose, false)
	}
	found := *e.Found
	if found.State() == protocol.Unreadable {
		found.Books = nil
	}
	switch reached, obstacle := r.judge(&found, purpose); {
	case obstacle == Cancelled && purpose == Overrule && r.Goal == Posted:
		d := r.send(purpose, false)
		d.Reopen = d.Stop == ""
		return d
	case obstacle != "":
		return Decision{Stop: obstacle}
	case reached:
		return Decision{}
	}
	// Nothing refuses a branch whose rows were deleted by age. A ledger would still show it, but not in an old backup.
	// A cancel without rows changes nothing.
	aged := found.KeptSinceMillis > 0 && r.Tx.BegunAt < found.KeptSinceMillis+ClockMargin.Milliseconds() &&
		(purpose == Recover || found.Books == nil && r.Goal != Released)
	switch {
	case (aged || found.Forgotten) && e.Received:
		return Decision{}
	case found.ChecksRepeats && found.Books != nil && r.Apply != "" && r.Goal == Posted && purpose == Overrule:
		// The account's record shows whether it is posted. It does not show a cancel, but this commit would win over one.
	case aged, found.Forgotten && purpose != Recover: // A recovery lets the barrier refuse the call, and reports that loss.
		return Decision{Stop: Cleaned}
	}
	return r.send(purpose, found.Tried() && purpose != Overrule) // Another settlement may reopen the branch, which deletes its try.
}

// judge compares what a database has of a branch with the goal.
func (r *Record) judge(found *protocol.Inspected, purpose Purpose) (reached bool, obstacle Reason) {
	posted, cancelled := found.Posted(), found.Cancelled() || found.State() == protocol.Voided
	switch {
	case posted && found.Unverified:
		return false, Unproven
	case purpose == Recover: // A backup is a past state, so the row of the last call proves that call. Drift scans judge the rest.
		return found.Ops[r.lastOp().String()] != "", ""
	case posted && cancelled:
		return false, Contradicted
	case r.Goal == Released && r.Tx.Mode == txn.ModeTCC && (posted || found.Confirmed()):
		return false, Confirmed
	case r.Goal == Released && found.Cancelled() && found.State() == protocol.Pending:
		return false, EntryLost
	case r.Goal == Released:
		return cancelled, ""
	case cancelled:
		return false, Cancelled
	case posted:
		return true, ""
	case found.Confirmed():
		return false, EntryLost
	}
	return r.Goal == Held && found.Tried(), ""
}

// lastOp is the operation whose barrier row shows that the goal is reached.
func (r *Record) lastOp() txn.Op {
	switch isTCC := r.Tx.Mode == txn.ModeTCC; {
	case r.isMessage():
		return txn.OpAction
	case r.Goal == Released && isTCC:
		return txn.OpCancel
	case r.Goal == Released:
		return txn.OpCompensate
	case r.Goal == Posted && isTCC:
		return txn.OpConfirm
	}
	return r.Tx.ForwardOp()
}

// send returns the calls that reach the goal. tried means that the branch has its hold.
func (r *Record) send(purpose Purpose, tried bool) Decision {
	b := r.Branch
	var calls []*engine.Call
	switch op := r.lastOp(); {
	case r.Tx.Mode == txn.ModeXA, r.Tx.Mode == txn.ModeWorkflow:
		return Decision{Stop: ClientDriven}
	case r.isMessage():
		calls = append(calls, r.call(purpose, op, b.Confirm))
	case r.Goal == Released && r.Apply != "" && !r.Home:
		return Decision{Stop: NotHome}
	case r.Goal == Released:
		calls = append(calls, r.call(purpose, op, b.Cancel))
	case r.Apply != "":
		calls = append(calls, r.unfenced(purpose))
	case op != txn.OpConfirm:
		calls = append(calls, r.call(purpose, op, r.tryAddress()))
	case tried, purpose == Finish, purpose == Recover && strings.HasSuffix(b.Confirm, txn.SettlePath):
		// A rebuilt transaction has no try to replay. Its confirm posts a hold that the database still has, and otherwise fails.
		calls = append(calls, r.call(purpose, op, b.Confirm))
	default: // A barrier runs a confirm even without its try, which has the checks.
		calls = append(calls, r.call(purpose, txn.OpTry, r.tryAddress()), r.call(purpose, op, b.Confirm))
	}
	for _, c := range calls {
		if c.URL == "" {
			return Decision{Stop: NoAddress}
		}
	}
	return Decision{Calls: calls}
}

// tryAddress falls back to the SDK's naming, because a client that makes its own tries does not register their address.
func (r *Record) tryAddress() string {
	return cmp.Or(r.Branch.Try, protocol.Sibling(r.Branch.Confirm, protocol.OpConfirm, protocol.OpTry))
}

// common returns what every call of a branch has, as the engine sends it.
func (r *Record) common(purpose Purpose, op txn.Op, address string) *engine.Call {
	s, b := r.Tx, r.Branch
	return &engine.Call{
		Gid: s.Gid, Slot: r.Slot, Mode: s.Mode, Branch: b.ID, Op: op, OpWord: op.String(), URL: address, Protocol: s.Opt.Protocol,
		Payload: b.Payload, Headers: s.Opt.Headers, Timeout: s.RequestTimeout(), Account: b.Account,
		Native: s.Digest != "", Global: s.Opt.Durability == txn.Global, Recovery: purpose == Recover, BegunAt: s.BegunAt,
		Rerun: op != txn.OpCancel && s.MayRepeat(), Message: b.Message, IgnoreBody: b.IgnoreBody,
	}
}

// call returns an operation that the participant checks against the epochs.
func (r *Record) call(purpose Purpose, op txn.Op, address string) *engine.Call {
	c := r.common(purpose, op, address)
	c.Epoch, c.AccountSlot, c.AccountEpoch = r.Epoch, r.Slot, r.Epoch
	if purpose == Finish && op == txn.OpConfirm { // A coordinator may have sent this confirm too.
		c.Rerun = true
	}
	if r.AccountEpoch != 0 {
		c.AccountSlot, c.AccountEpoch = r.AccountSlot, r.AccountEpoch
	}
	if purpose != Recover && r.Goal != Released {
		c.Op = txn.OpConfirm // It is routed like a confirm, which reaches pinned accounts in a region that is still recovering.
	}
	if r.Branch.UseResults {
		for _, i := range r.Branch.After {
			c.Results = append(c.Results, engine.BranchResult{Branch: r.Tx.Branches[i].ID, Body: r.Tx.Branches[i].Result})
		}
	}
	return c
}

// unfenced returns an apply or a hold. Their authority is the record, so they go to one database and carry the first epoch.
func (r *Record) unfenced(purpose Purpose) *engine.Call {
	c := r.common(purpose, r.lastOp(), r.Apply)
	c.Epoch, c.AccountSlot, c.AccountEpoch = 1, r.AccountSlot, 1
	c.Repair = purpose == Repair || purpose == Overrule
	c.Resent = (purpose != Replicate || r.Goal == Held) && !c.Repair
	if r.Goal == Held {
		c.OpWord, c.URL = protocol.OpHold, protocol.Sibling(r.Apply, protocol.OpApply, protocol.OpHold)
	} else {
		c.OpWord, c.Global = protocol.OpApply, false // Only a hold records its durability.
	}
	return c
}

// AsHold changes an apply of a branch of s into the call that recreates its hold.
func AsHold(apply *engine.Call, s *txn.State) {
	r := Record{Tx: s, Branch: &txn.Branch{ID: apply.Branch, Payload: apply.Payload, Account: apply.Account}, Goal: Held,
		Site: Site{Apply: apply.URL, Slot: apply.Slot, AccountSlot: apply.AccountSlot}}
	*apply = *r.unfenced(Resend)
}

// AsApply changes the engine's confirm into an apply at address, for an account that a failover has promoted without its holds.
// The takeover may have posted the branch already.
func AsApply(confirm *engine.Call, address string) {
	confirm.URL, confirm.OpWord, confirm.Resent = address, protocol.OpApply, true
}
