package shop

import (
	"context"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/payment"
)

// maxAttempts is the number of aborted transactions after which a payment or refund is refused, whatever their reasons.
const maxAttempts = 20

// run follows an operation's attempts, from e on. It moves to the next gid only when the previous one has aborted and released
// its holds, so at most one attempt commits. If obstacle is set, run returns it instead of starting an attempt.
//
// A payment or refund can end in any state. Other operations commit or return an error.
func (r *request) run(ctx context.Context, e event, obstacle error) (receipt, error) {
	for first := e.Attempt; ; e.Attempt++ {
		var state client.State
		var err error
		started := false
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
		if !state.Ended() && !retryable(obstacle) {
			if state, err = r.execute(ctx, e); err != nil {
				return receipt{}, err
			}
		}
		result := receiptOf(e.operation, state)
		_, business := abortReason(state.GetReason())
		switch {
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

// execute starts or joins an attempt. It returns when all branches have ended, or with the current state when the wait is over.
func (r *request) execute(ctx context.Context, e event) (client.State, error) {
	tx := e.transaction(r.name, e.Attempt)
	wait, cancel := context.WithDeadline(ctx, r.waitUntil)
	defer cancel()
	state, err := r.coordinator.Execute(wait, tx, client.Settled)
	if err != nil && (status.Code(err) == codes.DeadlineExceeded || !time.Now().Before(r.waitUntil)) {
		ctx, cancel := context.WithTimeout(ctx, grace/2)
		defer cancel()
		state, err = r.coordinator.Execute(ctx, tx, client.Accepted)
	}
	if err != nil {
		return state, coordinatorProblem(r.view[e.payer()].region, err)
	}
	return state, nil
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
