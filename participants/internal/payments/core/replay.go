package core

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/mutant"
	"github.com/lockstep-tx/lockstep/participants/payment"
)

// replayAgeMax is well below the 30 days for which barrier rows are kept. They make a replay skip the posted branches.
const replayAgeMax = 7 * 24 * time.Hour

// Replay executes a transaction again that an account has logged and that the coordinators lost with a region's disks.
// It succeeds when every live region has posted every branch.
// A client's repeat cannot do this: the order answers it, and a lost transaction looks like one that has expired.
type Replay struct {
	withoutResult
	Account, Gid string
	// Replica is this region's state of the account, or ReplicaErr why it cannot be read. Only the replica has the commit
	// if this region was the account's home, and lost its coordinators' stores but not this database.
	Replica    Account
	ReplicaErr error
}

func (q Replay) accounts() []string { return []string{q.Account} }

func (q Replay) choose(r *Request) Action {
	log := r.View[q.Account]
	if log.Stale != nil {
		return r.fail(log.Stale)
	}
	o := cmp.Or(log.commitOf(r.participant, q.Gid), q.Replica.commitOf(r.participant, q.Gid))
	if o == nil {
		return r.fail(cmp.Or[error](q.ReplicaErr, payment.NewProblem("not_found", "gid", "the order has not logged a commit of this transaction; repeat the original request instead")))
	}
	r.task = task{outcome: *o}
	r.task.lost = o.Refund != nil && log.reversal() != nil && log.lacksTransaction(o.Operation)
	return r.await(LookingUpReplay, LookUp{Gid: o.Gid})
}

// commitOf returns the commit with a gid, or nil.
func (a Account) commitOf(participant, gid string) *outcome {
	receipt := a.Events.first(func(e Event) bool { return e.Gid == gid && e.Receipt != nil })
	for _, o := range append(a.Outcomes(), &outcome{Event: receipt, State: payment.Paid}) {
		if o.Gid == gid && o.State == payment.Paid && !o.Imported && o.GidOf(participant, o.Attempt) == gid {
			return o
		}
	}
	return nil
}

func (r *Request) replayLookedUp(answer Answer) Action {
	switch t := &r.task; {
	case answer.Kind == Found: // The coordinator may know the commit, and still lack its branches.
		return r.executeReplay()
	case t.DecidedMS != 0 && r.nowMS-t.DecidedMS > replayAgeMax.Milliseconds():
		return r.fail(payment.NewProblem("refused", "", "only a transaction that was acknowledged in the last 7 days can be replayed; nothing was changed"))
	default:
		return r.read(PreparingReplay, t.Accounts()...)
	}
}

func (r *Request) replayPrepared() Action {
	if err := r.View.stale(r.task.Operation); err != nil {
		return r.fail(err)
	}
	return r.await(CheckingReplay, Ask{Questions: r.task.postedQuestions(), EveryRegion: true})
}

// replayChecked checks the missing tries in advance, because a refused one would abort a transaction that is partly posted.
// The at-risk policy may still refuse one. The coordinator withholds that abort, and a posted branch then proves the commit.
func (r *Request) replayChecked(replies []*client.AccountValue) Action {
	questions := r.task.postedQuestions()
	for i, s := range r.task.Steps() {
		snap := r.View[s.Account]
		isPostedAtHome := slices.ContainsFunc(replies, func(reply *client.AccountValue) bool {
			return reply.GetAccount() == questions[i] && reply.GetRegion() == snap.Region && isYes(reply)
		})
		if isPostedAtHome {
			continue
		}
		if err := branchNamed(s.Branch).Check(snap.Account, s.Posting); errors.Is(err, ErrBusy) {
			return r.fail(err)
		} else if err != nil {
			return r.fail(payment.NewProblem("refused", "", fmt.Sprintf("account %s would refuse it (%s); nothing was changed; fund or reopen the account and repeat", s.Account, string(refusalIn(err)))))
		}
	}
	return r.executeReplay()
}

func (r *Request) executeReplay() Action {
	tx := r.task.Transaction(r.participant)
	if !mutant.On(mutant.ReplayPostsNothing) {
		tx.Labels = map[string]string{replayLabel: "true"}
		maps.Copy(tx.Labels, r.task.labels())
	}
	return r.await(Replaying, Execute{Tx: tx, Region: r.View[r.task.Payer()].Region})
}

func (r *Request) replayed(tx client.State) Action {
	switch {
	case tx.Aborted():
		return r.fail(payment.NewProblem("refused", "", "the coordinator has aborted the transaction; run lockstep drift run"))
	case !tx.Ended():
		return r.fail(InDoubtProblem("transaction %s is still in progress", r.task.Gid))
	case mutant.On(mutant.ReplayPostsNothing):
		return r.succeed(nil)
	}
	return r.await(VerifyingReplay, Ask{Questions: r.task.postedQuestions(), EveryRegion: true})
}

// replayVerified does not trust the coordinator's answer, which may come from a record that lacks branches.
func (r *Request) replayVerified(replies []*client.AccountValue) Action {
	live := liveRegions(replies)
	for _, reply := range replies {
		if live[reply.GetRegion()] && !isYes(reply) {
			question, _ := ParsePosted(reply.GetAccount())
			cause := cmp.Or(WithoutAddresses(reply.GetError()), "it is missing")
			return r.fail(notYet{InDoubtProblem("region %s has not posted transaction %s to %s (%s)", reply.GetRegion(), r.task.Gid, question.Account, cause)})
		}
	}
	return r.succeed(nil)
}
