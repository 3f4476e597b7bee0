package branch

import (
	"context"
	"database/sql"
	"errors"

	"github.com/lockstep-tx/lockstep/participants/barrier"
)

// confirmOrApply serves an apply call. After a failover every confirm arrives as one, also when its try ran here.
// Running Apply on top of that try would debit the account twice.
func confirmOrApply[P any](p *Participant, t TCC[P]) Op[P] {
	return func(ctx context.Context, tx *sql.Tx, call *barrier.Call, payload P) error {
		// A Holder records each hold itself. Drift repair relies on its Apply when that record and the barrier disagree.
		if _, tracksHolds := p.movable.(Holder); tracksHolds {
			return t.Apply(ctx, tx, call, payload)
		}
		held, err := p.reservations.Held(ctx, tx, call)
		if err != nil {
			return err
		}
		if held {
			return t.Confirm(ctx, tx, call, payload)
		}
		return t.Apply(ctx, tx, call, payload)
	}
}

// unlessPosted rebuilds a hold, unless an apply has already posted the branch. Nothing would ever release such a hold.
func unlessPosted[P any](p *Participant, try Op[P]) Op[P] {
	return func(ctx context.Context, tx *sql.Tx, call *barrier.Call, payload P) error {
		if _, tracksHolds := p.movable.(Holder); !tracksHolds {
			if posted, err := p.reservations.Posted(ctx, tx, call); err != nil || posted {
				return err
			}
		}
		return try(ctx, tx, call, payload)
	}
}

// markReplicated lets the barrier refuse a branch's calls that would not reach the replicas; see barrier.Call.Unreplicable.
func (p *Participant) markReplicated(name string) {
	for _, op := range []string{barrier.OpTry, barrier.OpConfirm, barrier.OpCancel} {
		for _, address := range []string{"/" + name + "/" + op, grpcMethod(name, op)} {
			o := p.branches[address]
			o.replicated = true
			p.branches[address] = o
		}
	}
}

// unlessNeedlessCancel answers a cancel at an unregistered address that has reached a replica. The coordinator can route it nowhere else,
// and this database has refused its try. If a client's own try has made a hold at the home, the coordinator releases that as a stray.
func unlessNeedlessCancel(call *barrier.Call, err error) error {
	if call.Op == barrier.OpCancel && call.Unreplicable && call.HasReplicas() && errors.Is(err, barrier.ErrMoved) {
		return nil
	}
	return err
}
