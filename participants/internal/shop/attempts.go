package shop

import (
	"context"
	"maps"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/payment"
)

// maxAttempts is the number of aborted transactions after which a payment or refund is refused, whatever their reasons.
const maxAttempts = 20

// These are part of the coordinator's API; see docs/reference/search.md.
const (
	rebuiltLabel    = "lockstep.rebuilt"
	replayLabel     = "lockstep.replay"
	operatorsReason = "operator: "
)

// run follows an operation's attempts, from e on. It moves to the next gid only when the previous one has aborted and released
// its holds, so at most one attempt commits. If obstacle is set, run returns it instead of starting an attempt.
//
// A failover can hide an attempt from the new owner, which starts at the first again. Two attempts still never both commit:
//  1. Every later attempt has global durability, so the new owner posts its commit before it serves. The log then refuses the others.
//     If it is too large for that, a small global transaction first retires the earlier attempts in the log.
//  2. The new owner aborts the first attempt only if the failed region cannot have committed it (ADR 9), or on an operator's word.
//     That word is no proof, so no later attempt starts until the failed region has recovered.
//
// A payment or refund can end in any state. Other operations commit or return an error.
func (r *request) run(ctx context.Context, e event, obstacle error) (receipt, error) {
	for first := e.Attempt; ; e.Attempt++ {
		var state client.State
		var err error
		started, asSent := false, false
		if e.Attempt > first && r.view[e.payer()].failedRegion != "" {
			e.Stamp = nil
		}
		if e.Attempt > first || obstacle != nil {
			state, err = r.coordinator.Get(ctx, e.gid(r.name, e.Attempt))
			started = status.Code(err) == codes.NotFound
			switch {
			case started && obstacle != nil, retryable(obstacle) && !state.Committed() && !state.Ended():
				return receipt{}, obstacle
			case err != nil && !started && !client.InDoubt(err): // A repeat can commit a transaction in doubt.
				return receipt{}, coordinatorProblem(r.view[e.payer()].region, err)
			}
		}
		if started && e.postsElsewhere() && !e.fitsArbiter(r.name) {
			if err := r.retireBefore(ctx, e); err != nil {
				return receipt{}, err
			}
		}
		if !state.Ended() && !retryable(obstacle) {
			if state, asSent, err = r.execute(ctx, e); err != nil {
				return receipt{}, err
			}
		}
		result := receiptOf(e.operation, state)
		r.moved = state.GetEpoch() != r.view[e.payer()].epoch || state.GetLabels()[rebuiltLabel] != ""
		r.stamped = asSent && e.Stamp != nil && state.Ended()
		_, business := abortReason(state.GetReason())
		switch failed := r.view[e.payer()].failedRegion; {
		case state.Aborted() && failed != "" && e.postsElsewhere() && strings.HasPrefix(state.GetReason(), operatorsReason):
			return receipt{}, inDoubt("an operator has aborted transaction %s, but region %s may have committed it and has not recovered", state.GetGid(), failed)
		case state.Committed(), e.movesMoney() && (!state.Aborted() || business || e.Attempt+1 >= maxAttempts):
			return result, nil
		case !state.Ended():
			return receipt{}, inDoubt("transaction %s is still in progress", state.GetGid())
		case started && result.Reason == "account_at_risk":
			return receipt{}, inDoubt("the at-risk policy limits an account until its failed region has recovered")
		case started:
			return receipt{}, errBusy
		}
	}
}

// retireBefore makes e's log refuse the attempts before e in every region, also after a failover. They must have aborted.
func (r *request) retireBefore(ctx context.Context, e event) error {
	retiring := *r
	_, err := retiring.run(ctx, event{operation: operation{Account: e.Account, Bind: digest(e.operation), Sequence: e.Attempt}}, nil)
	return err
}

// retires reports whether retireBefore made the operation. It uses fields that older releases store unchanged.
func (op operation) retires() bool { return op.Bind != "" && op.Sequence > 0 }

// firstAttempt returns the first attempt of op that is not retired.
func (a account) firstAttempt(op operation) (first int) {
	for _, e := range a.Events {
		if e.retires() && e.Bind == digest(op) {
			first = max(first, e.Sequence)
		}
	}
	return first
}

// execute starts or joins an attempt. It returns when all branches have ended, or with the current state when the wait is over.
// asSent is false if the attempt exists with another stamp than e's.
func (r *request) execute(ctx context.Context, e event) (state client.State, asSent bool, err error) {
	tx := e.transaction(r.name)
	if r.replaying {
		tx.Labels = map[string]string{replayLabel: "true"}
		maps.Copy(tx.Labels, e.labels())
	}
	wait, cancel := context.WithDeadline(ctx, r.waitUntil)
	defer cancel()
	state, err = r.coordinator.Execute(wait, tx, client.Settled)
	if err != nil && (status.Code(err) == codes.DeadlineExceeded || !time.Now().Before(r.waitUntil)) {
		ctx, cancel := context.WithTimeout(ctx, grace/2)
		defer cancel()
		state, err = r.coordinator.Execute(ctx, tx, client.Accepted)
	}
	asSent = err == nil
	if status.Code(err) == codes.AlreadyExists {
		state, err = r.follow(ctx, tx.Gid)
	}
	if err != nil {
		return state, false, coordinatorProblem(r.view[e.payer()].region, err)
	}
	return state, asSent, nil
}

// follow waits for an attempt that another request has submitted. The gid is a digest of the operation, so only the stamp
// or, if an older release has submitted it, the durability differs.
func (r *request) follow(ctx context.Context, gid string) (client.State, error) {
	for pause := 5 * time.Millisecond; ; pause = min(2*pause, 250*time.Millisecond) {
		state, err := r.coordinator.Get(ctx, gid)
		if err != nil || state.Ended() || time.Until(r.waitUntil) < pause {
			return state, err
		}
		time.Sleep(pause)
	}
}

func receiptOf(op operation, state client.State) receipt {
	result := receipt{Of: op, Gid: state.GetGid(), State: payment.Processing, CreatedMS: state.GetBegunAt(), DecidedMS: state.GetDecidedAt()}
	switch {
	case state.Committed():
		result.State = payment.Paid
	case state.Aborted():
		reason, _ := abortReason(state.GetReason())
		result.State, result.Reason = payment.Refused, string(reason)
	}
	return result
}
