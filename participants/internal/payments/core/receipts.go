package core

import (
	"cmp"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/payment"
)

// This file stores an outcome before the client gets it, so that a repeat gets the same one after the coordinator has forgotten it.

func (op Operation) hasReceipts() bool { return op.MovesMoney() || op.Reserve != nil }

func receiptOf(op Operation, tx client.State) Receipt {
	result := Receipt{Of: op, Gid: tx.GetGid(), State: payment.Processing, CreatedMS: tx.GetBegunAt(), DecidedMS: tx.GetDecidedAt()}
	switch {
	case tx.Committed():
		result.State = payment.Paid
	case tx.Aborted():
		reason, _ := abortReason(tx)
		result.State, result.Reason = payment.Refused, string(reason)
	}
	return result
}

// asOperation returns the operation that adds the receipt to its order's log.
func (r Receipt) asOperation() Operation { return Operation{Account: r.Of.Account, Receipt: &r} }

// recordCommit takes a commit that the log did not have when the request read it.
func (r *Request) recordCommit(answer Answer) Action {
	t, tx, payer := &r.task, answer.Transaction, r.View[r.task.Payer()]
	t.committed = receiptOf(t.Operation, tx)
	t.maybeTakenOver = tx.GetEpoch() != payer.epoch || tx.GetLabels()[rebuiltLabel] != ""
	hasOwnStamp := answer.AsSent && r.attempt.Stamp != nil && (tx.Ended() || answer.AtCommit && !t.maybeTakenOver)
	switch {
	case hasOwnStamp && !t.acknowledged:
		t.Gid = tx.GetGid()
		t.completeByStamp()
	case !hasOwnStamp && t.Pay != nil && (t.Stamp != nil || payer.Format >= StampFormat):
		return r.refresh(LearningStamp, t.Account)
	}
	return r.record(Recording, t.committed)
}

func (r *Request) stampRead(answer Answer) Action {
	t := &r.task
	log := r.View[t.Account]
	if err := cmp.Or(answer.Err, log.Stale); err != nil {
		t.add(&t.committed)
		return r.receiptFailed(err)
	}
	t.outcome = *log.outcome(t.Operation)
	return r.record(Recording, t.committed)
}

// completeCommit takes a commit that the log has. It posts nothing twice: at most, it submits the committed gid again.
func (r *Request) completeCommit() Action {
	t := &r.task
	log := r.View[t.Account]
	if !t.hasReceipts() || t.Complete && len(log.Events) >= maxEvents {
		return r.taskEnded()
	}
	if err := r.View.stale(t.Operation); err != nil {
		return r.receiptFailed(err)
	}
	if r.View.unconfirmed(&t.outcome) {
		return r.execute(Completing, t.Event)
	}
	return r.record(Recording, Receipt{Of: t.Operation, Gid: t.Gid, State: t.State, CreatedMS: t.CreatedMS, DecidedMS: t.DecidedMS})
}

func (r *Request) completed(answer Answer) Action {
	t := &r.task
	switch payer := r.View[t.Payer()]; {
	case AwaitsRecovery(answer.Err) && payer.blocked:
		return r.receiptFailed(RecoveryProblem("the payment is not posted to %s yet, and the at-risk policy blocks that until region %s has recovered", t.Payer(), payer.FailedRegion))
	case answer.Err != nil:
		return r.receiptFailed(answer.Err)
	case !answer.Transaction.Committed():
		return r.receiptFailed(InDoubtProblem("the order has logged transaction %s, but the coordinator has not committed it", t.Gid))
	}
	return r.record(Recording, receiptOf(t.Operation, answer.Transaction))
}

// unconfirmed reports whether the coordinator must be asked about a commit that the order has logged.
func (v View) unconfirmed(o *outcome) bool {
	return !o.Imported && (!o.Complete || v[o.Payer()].FailedRegion != "")
}

// record adds a result to the task's outcome, and writes its receipt in the given state unless the log already says the same.
func (r *Request) record(purpose State, result Receipt) Action {
	t := &r.task
	result.Key, result.Number = t.key, t.depositNumber
	hasState := t.Complete || t.acknowledged && result.State == payment.Processing
	isLogged := hasState && (t.key == "" || t.hasKey(t.key))
	if t.State == payment.Paid && t.Stamp != nil {
		// After a failover, another region may have this gid with another stamp; see rule 2 in stamp.go.
		if isLogged && r.View[t.Payer()].FailedRegion == "" && !t.maybeTakenOver {
			return r.writeNotes(purpose)
		}
		isLogged = false
	}
	result, writes := t.keepingStamp(result)
	t.add(&result)
	// A deposit's or withdrawal's receipt only dates it in the buyer's history, so no repeat or follow-up makes up for a missing one.
	isDated := (t.Deposit != nil || t.Withdraw != nil) && r.View[t.Account].Format >= ExtendedFormat
	isDated = isDated && (t.Author == nil || result.State != payment.Paid) // An author has the time.
	if !isLogged && (t.hasReceipts() || isDated) {
		writes = append(writes, result.asOperation())
	}
	return r.writeNotes(purpose, writes...)
}

// receiptFailed still answers a client's commit, which its own transaction has stored. Any other outcome would not be repeatable.
func (r *Request) receiptFailed(err error) Action {
	if isCommit := r.task.State == payment.Paid; !isCommit || r.task.role != forClient {
		return r.fail(err)
	}
	r.Delayed = err
	return r.taskEnded()
}

// notes are receipts and retirements that are being written, one after the other. They move no money, and a log that has one twice
// says the same, so their attempts need none of the rules in attempts.go.
type notes struct {
	// left starts with the current note.
	left    []Operation
	attempt int
	isNew   bool
}

func (n notes) current() Event { return Event{Operation: n.left[0], Attempt: n.attempt} }

// writeNotes writes notes in the state BindingKey, Retiring or Recording, and then continues with what follows that state.
func (r *Request) writeNotes(purpose State, all ...Operation) Action {
	r.notes = notes{left: all}
	switch {
	case len(all) > 0:
		return r.execute(purpose, r.notes.current())
	case purpose == BindingKey:
		return r.startAttempts()
	case purpose == Retiring:
		return r.execute(Executing, r.attempt.Event)
	}
	return r.taskEnded()
}

func (r *Request) noteAnswered(answer Answer) Action {
	n, tx := &r.notes, answer.Transaction
	switch {
	case answer.Kind == Failed:
		return r.receiptFailed(answer.Err)
	case answer.Kind != Executed && !tx.Ended():
		n.isNew = answer.Kind == NotFound
		return r.execute(r.State, n.current())
	case tx.Committed():
		return r.writeNotes(r.State, n.left[1:]...)
	}
	reason, _ := abortReason(tx)
	if err := noFurtherAttempt(tx, reason, n.isNew); err != nil {
		return r.receiptFailed(err)
	}
	n.attempt++
	return r.lookUp(r.State, n.current())
}
