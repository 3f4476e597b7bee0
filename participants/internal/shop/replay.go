package shop

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/lockstep-tx/lockstep/participants/payment"
)

// replayAgeMax is well below the 30 days for which barrier rows are kept. They make a replay skip the posted branches.
const replayAgeMax = 7 * 24 * time.Hour

// replayRequest names a transaction as a drift finding does.
type replayRequest struct {
	Account string `json:"account"`
	Gid     string `json:"gid"`
}

// replay executes a transaction again that an order has logged and that the coordinators lost with a region's disks.
// It returns when every region has posted every branch.
// A client's repeat cannot do this: the order answers it, and a lost transaction looks like one that has expired.
func (s *Service) replay(ctx context.Context, in replayRequest) (any, error) {
	if kind, _, _ := splitID(in.Account); kind != kindOrder || len(in.Account) > 256 {
		return nil, invalid("account", "it must be an order's account as the drift finding shows it, such as order/1f6f:{shop}")
	}
	return handle(ctx, s, in.Account, func(ctx context.Context, r *request) (any, error) {
		o, atHome, err := r.loggedCommit(ctx, in)
		if err != nil {
			return nil, err
		}
		_, err = r.coordinator.Get(ctx, o.Gid)
		if status.Code(err) == codes.NotFound {
			if err := r.canReplay(ctx, o, atHome); err != nil {
				return nil, err
			}
		} else if err != nil {
			return nil, coordinatorProblem("", err)
		}
		r.replaying = true // The coordinator may know the commit, and still lack its branches.
		switch state, _, err := r.execute(ctx, o.event); {
		case err != nil:
			return nil, err
		case state.Aborted():
			return nil, payment.NewProblem("refused", "", "the coordinator has aborted the transaction; run lockstep drift run")
		case !state.Committed() || !state.Ended():
			return nil, inDoubt("transaction %s is still in progress", o.Gid)
		}
		return nil, r.awaitPosted(ctx, o.event)
	})
}

// loggedCommit finds the commit in the order's home, or else in this region's replica. Only that replica has it if the region
// was the order's home, and lost its coordinators' stores but not this database.
func (r *request) loggedCommit(ctx context.Context, in replayRequest) (_ *outcome, atHome bool, _ error) {
	isCommit := func(o *outcome) bool { return o.Gid == in.Gid && o.state == payment.Paid && !o.Imported }
	order, err := r.read(ctx, in.Account)
	if err = errors.Join(err, order.stale); err != nil {
		return nil, false, err
	}
	if all := order.outcomes(); slices.ContainsFunc(all, isCommit) {
		return all[slices.IndexFunc(all, isCommit)], true, nil
	}
	local, err := r.readLocally(ctx, []string{in.Account})
	if err != nil {
		return nil, false, err
	}
	replica := local[in.Account].State
	if all := replica.outcomes(); slices.ContainsFunc(all, isCommit) {
		return all[slices.IndexFunc(all, isCommit)], false, nil
	}
	return nil, false, payment.NewProblem("not_found", "gid", "the order has not logged a commit of this transaction; repeat the original request instead")
}

// canReplay checks the tries in advance, because a refused one would abort a transaction that is partly posted.
func (r *request) canReplay(ctx context.Context, o *outcome, loggedAtHome bool) error {
	if time.Since(time.UnixMilli(o.decidedMS)) > replayAgeMax {
		return payment.NewProblem("refused", "", "only a transaction that was acknowledged in the last 7 days can be replayed; nothing was changed")
	}
	if _, err := r.read(ctx, o.Account, o.accounts()...); err != nil {
		return err
	}
	if err := r.stale(o.operation); err != nil {
		return err
	}
	steps := o.steps()
	if loggedAtHome {
		steps = steps[1:]
	}
	for _, step := range steps {
		snap := r.view[step.Account]
		if snap.failedRegion != "" {
			return inDoubt("region %s has not recovered; bring it back, or run lockstep region settle", snap.failedRegion)
		}
		if err := branches[step.branch].Check(snap.account, step.posting); errors.Is(err, errBusy) {
			return err
		} else if err != nil {
			reason, _ := abortReason(err.Error())
			return payment.NewProblem("refused", "", fmt.Sprintf("account %s would refuse it (%s); nothing was changed; fund or reopen the account and repeat", step.Account, string(reason)))
		}
	}
	return nil
}
