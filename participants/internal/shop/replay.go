package shop

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/payment"
	"github.com/lockstep-tx/lockstep/participants/replicated"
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
	return s.replayLogged(ctx, in)
}

// replayByGid serves POST /lockstep/replay. It finds the account that has logged the transaction in this region.
func (s *Service) replayByGid(ctx context.Context, in struct {
	Gid string `json:"gid"`
}) (any, error) {
	postings, err := s.postingsOf(ctx, in.Gid)
	if err != nil {
		return nil, err
	}
	if i := slices.IndexFunc(postings, func(p replicated.Posting) bool { return p.Branch == "1" && p.Name == branchLog }); i >= 0 {
		_, err := s.replayLogged(ctx, replayRequest{Account: postings[i].Account, Gid: in.Gid})
		if problem, ok := errors.AsType[*payment.Problem](err); !ok || problem.Status != http.StatusNotFound {
			return nil, err
		}
	}
	description, err := s.describeLost(ctx, in.Gid)
	if err != nil {
		return nil, err
	}
	return nil, &payment.Problem{Type: "about:blank", Title: "The transaction is not logged in this region", Status: http.StatusConflict, Detail: description}
}

func (s *Service) postingsOf(ctx context.Context, gid string) (all []replicated.Posting, err error) {
	if len(gid) == 0 || len(gid) > 256 {
		return nil, invalid("gid", "it must have 1 to 256 bytes")
	}
	err = s.eachDatabase(func(database *Service) error {
		postings, err := database.accounts.PostingsOf(ctx, gid)
		all = append(all, postings...)
		return err
	})
	return all, err
}

// describeLost says what this region has of a transaction that it has not logged.
func (s *Service) describeLost(ctx context.Context, gid string) (string, error) {
	postings, err := s.postingsOf(ctx, gid)
	if err != nil || len(postings) == 0 {
		return "no log has it", err
	}
	if i := slices.IndexFunc(postings, isReceivedRefund); i >= 0 {
		return s.describeUnlogged(ctx, postings[i])
	}
	return fmt.Sprintf("account %s has its branch %s of %d, but no log has it", postings[0].Account, postings[0].Name, postings[0].Amount), nil
}

func (s *Service) replayLogged(ctx context.Context, in replayRequest) (any, error) {
	return handle(ctx, s, in.Account, func(ctx context.Context, r *request) (any, error) {
		o, err := r.loggedCommit(ctx, in)
		if err != nil {
			return nil, err
		}
		o.lost = o.Refund != nil && r.view[o.Account].reversal() != nil && r.view[o.Account].outcome(o.operation).state == ""
		_, err = r.coordinator.Get(ctx, o.Gid)
		if status.Code(err) == codes.NotFound {
			if err := r.canReplay(ctx, o); err != nil {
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
func (r *request) loggedCommit(ctx context.Context, in replayRequest) (*outcome, error) {
	order, err := r.read(ctx, in.Account)
	if err = errors.Join(err, order.stale); err != nil {
		return nil, err
	}
	if o := order.commitOf(r.name, in.Gid); o != nil {
		return o, nil
	}
	local, err := r.readLocally(ctx, []string{in.Account})
	if err != nil {
		return nil, err
	}
	if o := local[in.Account].State.commitOf(r.name, in.Gid); o != nil {
		return o, nil
	}
	return nil, payment.NewProblem("not_found", "gid", "the order has not logged a commit of this transaction; repeat the original request instead")
}

// commitOf returns the commit with a gid, or nil.
func (a account) commitOf(participant, gid string) *outcome {
	receipt := a.Events.first(func(e event) bool { return e.Gid == gid && e.Receipt != nil })
	for _, o := range append(a.outcomes(), &outcome{event: receipt, state: payment.Paid}) {
		if o.Gid == gid && o.state == payment.Paid && !o.Imported && o.gid(participant, o.Attempt) == gid {
			return o
		}
	}
	return nil
}

// canReplay checks the missing tries in advance, because a refused one would abort a transaction that is partly posted.
// The at-risk policy may still refuse one. The coordinator withholds that abort, and a posted branch then proves the commit.
func (r *request) canReplay(ctx context.Context, o *outcome) error {
	if o.decidedMS != 0 && time.Since(time.UnixMilli(o.decidedMS)) > replayAgeMax {
		return payment.NewProblem("refused", "", "only a transaction that was acknowledged in the last 7 days can be replayed; nothing was changed")
	}
	if _, err := r.read(ctx, o.Account, o.accounts()...); err != nil {
		return err
	}
	if err := r.stale(o.operation); err != nil {
		return err
	}
	questions := o.postedQuestions()
	values, err := r.coordinator.Read(ctx, &client.ReadRequest{Participant: r.name, Accounts: questions, EveryRegion: true})
	if err != nil {
		return coordinatorProblem("", err)
	}
	for i, step := range o.steps() {
		snap := r.view[step.Account]
		if slices.ContainsFunc(values, func(v *client.AccountValue) bool {
			return v.GetAccount() == questions[i] && v.GetRegion() == snap.region && string(v.GetValue()) == "true"
		}) {
			continue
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
