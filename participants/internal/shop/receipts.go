package shop

import (
	"cmp"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/payment"
)

// This file stores an outcome before the client gets it, so that a repeat gets the same one after the coordinator has forgotten it.

func (op operation) hasReceipts() bool { return op.movesMoney() || op.Reserve != nil }

func receiptOf(op operation, tx client.State) receipt {
	result := receipt{Of: op, Gid: tx.GetGid(), State: payment.Processing, CreatedMS: tx.GetBegunAt(), DecidedMS: tx.GetDecidedAt()}
	switch {
	case tx.Committed():
		result.State = payment.Paid
	case tx.Aborted():
		reason, _ := abortReason(tx.GetReason())
		result.State, result.Reason = payment.Refused, string(reason)
	}
	return result
}

// asOperation returns the operation that adds the receipt to its order's log.
func (r receipt) asOperation() operation { return operation{Account: r.Of.Account, Receipt: &r} }

// recordCommit takes a commit that the log did not have when the request read it.
func (r *Request) recordCommit(answer Answer) Action {
	t, tx, payer := &r.task, answer.Transaction, r.View[r.task.payer()]
	t.committed = receiptOf(t.operation, tx)
	t.maybeTakenOver = tx.GetEpoch() != payer.epoch || tx.GetLabels()[rebuiltLabel] != ""
	hasOwnStamp := answer.AsSent && r.attempt.Stamp != nil && tx.Ended()
	switch {
	case hasOwnStamp && !t.acknowledged:
		t.Gid = tx.GetGid()
		t.completeByStamp()
	case !hasOwnStamp && t.Pay != nil && (t.Stamp != nil || payer.format >= stampFormat):
		return r.refresh(LearningStamp, t.Account)
	}
	return r.record(Recording, t.committed)
}

func (r *Request) stampRead(answer Answer) Action {
	t := &r.task
	log := r.View[t.Account]
	if err := cmp.Or(answer.Err, log.stale); err != nil {
		t.add(&t.committed)
		return r.receiptFailed(err)
	}
	t.outcome = *log.outcome(t.operation)
	return r.record(Recording, t.committed)
}

// completeCommit takes a commit that the log has. It posts nothing twice: at most, it submits the committed gid again.
func (r *Request) completeCommit() Action {
	t := &r.task
	log := r.View[t.Account]
	if !t.hasReceipts() || t.complete && len(log.Events) >= maxEvents {
		return r.taskEnded()
	}
	if err := r.View.stale(t.operation); err != nil {
		return r.receiptFailed(err)
	}
	if r.View.unconfirmed(&t.outcome) {
		return r.execute(Completing, t.event)
	}
	return r.record(Recording, receipt{Of: t.operation, Gid: t.Gid, State: t.state, CreatedMS: t.createdMS, DecidedMS: t.decidedMS})
}

func (r *Request) completed(answer Answer) Action {
	t := &r.task
	switch payer := r.View[t.payer()]; {
	case answer.Err != nil && payer.blocked:
		return r.receiptFailed(inDoubt("the payment is not posted to %s yet, and the at-risk policy blocks that until region %s has recovered", t.payer(), payer.failedRegion))
	case answer.Err != nil:
		return r.receiptFailed(answer.Err)
	case !answer.Transaction.Committed():
		return r.receiptFailed(inDoubt("the order has logged transaction %s, but the coordinator has not committed it", t.Gid))
	}
	return r.record(Recording, receiptOf(t.operation, answer.Transaction))
}

// unconfirmed reports whether the coordinator must be asked about a commit that the order has logged.
func (v view) unconfirmed(o *outcome) bool {
	return !o.Imported && (!o.complete || v[o.payer()].failedRegion != "")
}

// record adds a result to the task's outcome, and writes its receipt in the given state unless the log already says the same.
func (r *Request) record(purpose State, result receipt) Action {
	t := &r.task
	result.Key = t.key
	hasState := t.complete || t.acknowledged && result.State == payment.Processing
	isLogged := hasState && (t.key == "" || t.hasKey(t.key))
	if t.state == payment.Paid && t.Stamp != nil {
		// After a failover, another region may have this gid with another stamp; see rule 2 in stamp.go.
		if isLogged && r.View[t.payer()].failedRegion == "" && !t.maybeTakenOver {
			return r.writeNotes(purpose)
		}
		isLogged = false
	}
	result, writes := t.keepingStamp(result)
	t.add(&result)
	if !isLogged && t.hasReceipts() {
		writes = append(writes, result.asOperation())
	}
	return r.writeNotes(purpose, writes...)
}

// receiptFailed still answers a client's commit, which its own transaction has stored. Any other outcome would not be repeatable.
func (r *Request) receiptFailed(err error) Action {
	if isCommit := r.task.state == payment.Paid; !isCommit || r.task.role != forClient {
		return r.fail(err)
	}
	r.Delayed = err
	return r.taskEnded()
}

// notes are receipts and retirements that are being written, one after the other. They move no money, and a log that has one twice
// says the same, so their attempts need none of the rules in attempts.go.
type notes struct {
	// left starts with the current note.
	left    []operation
	attempt int
	isNew   bool
}

func (n notes) current() event { return event{operation: n.left[0], Attempt: n.attempt} }

// writeNotes writes notes in the state BindingKey, Retiring or Recording, and then continues with what follows that state.
func (r *Request) writeNotes(purpose State, all ...operation) Action {
	r.notes = notes{left: all}
	switch {
	case len(all) > 0:
		return r.execute(purpose, r.notes.current())
	case purpose == BindingKey:
		return r.startAttempts()
	case purpose == Retiring:
		return r.execute(Executing, r.attempt.event)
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
	reason, _ := abortReason(tx.GetReason())
	if err := noFurtherAttempt(tx, reason, n.isNew); err != nil {
		return r.receiptFailed(err)
	}
	n.attempt++
	return r.lookUp(r.State, n.current())
}
