package branch

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/region/plans"
)

// This file is the participant's side of package region/plans. A branch function of such a participant always gets a payload with a plan.

// PlanRequest asks a Planner for the plan of a payload.
type PlanRequest struct {
	// Name is the branch's.
	Name    string
	Payload []byte
	// Key is empty if the coordinator makes the try. Otherwise every request with this key must get the plan that the try uses.
	Key barrier.BranchKey
	// Op is that of a call which has arrived without a plan. It is empty if a coordinator asks in advance.
	Op string
	// FromClient means that the call is a try that the transaction's client has sent itself.
	FromClient bool
	// AcceptsParts means that a coordinator asks which can store a plan of plans.Join.
	AcceptsParts bool
}

// Planner returns a plan. It runs before any lock is taken. An error that wraps barrier.ErrInvalid is permanent.
type Planner func(ctx context.Context, request PlanRequest) (json.RawMessage, error)

// OfferPlans makes coordinators store a plan with each of the participant's branches. Call it before serving.
// It is for branches whose effect depends on more than this program, such as those of lockstep-participants sidecar.
func (p *Participant) OfferPlans(plan Planner) {
	p.planner = plan
}

func (p *Participant) servePlans(w http.ResponseWriter, r *http.Request) {
	var requests []plans.Request
	err := readJSON(w, r, &requests)
	if err == nil && len(requests) > plans.MaxRequests {
		err = fmt.Errorf("%w: %d plans were requested; the limit is %d", barrier.ErrInvalid, len(requests), plans.MaxRequests)
	}
	if err != nil {
		p.answer(w, "plans", nil, err)
		return
	}
	var serve http.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		p.answer(w, "plans", p.answerPlans(r.Context(), requests, r.Header.Get(plans.PartsHeader) != ""), nil)
	})
	if slices.ContainsFunc(requests, func(request plans.Request) bool { return request.Recall }) {
		serve = p.Reads(serve)
	}
	serve.ServeHTTP(w, r)
}

func (p *Participant) answerPlans(ctx context.Context, requests []plans.Request, acceptsParts bool) []plans.Answer {
	answers := make([]plans.Answer, len(requests))
	var all sync.WaitGroup
	for i, request := range requests {
		all.Go(func() {
			plan, err := p.answerPlan(ctx, request, acceptsParts)
			if answers[i].Plan = plan; err != nil {
				answers[i] = plans.Answer{Error: err.Error(), Invalid: errors.Is(err, barrier.ErrInvalid)}
			}
		})
	}
	all.Wait()
	return answers
}

// planKeeper is a Movable that stores each branch's plan, as those of package replicated do.
type planKeeper interface {
	// UsedPlan returns the plan with which a branch is held or posted, or nil.
	UsedPlan(ctx context.Context, k barrier.BranchKey) (json.RawMessage, error)
	// CheckPostedPlan fails if this database is the account's home, and has posted the branch with another plan than the payload's.
	CheckPostedPlan(ctx context.Context, name string, k barrier.BranchKey, payload []byte) error
}

// mayBePlannedAnew leaves out applies, which replication repeats at every home. A try, a registration or a settlement's hold precedes each.
func mayBePlannedAnew(j *job) bool { return j.op.op != OpApply && j.op.op != barrier.OpCancel }

// checkPostedPlan keeps a repeat that was planned anew from succeeding beside a branch that has the lost transaction's plan.
func (p *Participant) checkPostedPlan(ctx context.Context, name string, k barrier.BranchKey, payload []byte) error {
	if keeper, keeps := p.movable.(planKeeper); keeps && plans.Has(payload) {
		return keeper.CheckPostedPlan(ctx, name, k, payload)
	}
	return nil
}

func (p *Participant) answerPlan(ctx context.Context, request plans.Request, acceptsParts bool) (json.RawMessage, error) {
	key := barrier.BranchKey{Gid: request.Gid, Branch: request.Branch}
	if request.Recall {
		return p.recall(ctx, key)
	}
	name := branchOf(request.Path)
	plan, err := p.planner(ctx, PlanRequest{Name: name, Payload: request.Payload, Key: key, AcceptsParts: acceptsParts})
	if err != nil || key.Gid == "" {
		return plan, err
	}
	planned, err := plans.Attach(request.Payload, plan)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", barrier.ErrInvalid, err)
	}
	if err := p.checkPostedPlan(ctx, name, key, planned); err != nil { // The client's try has no plan, so only its registration can fail.
		return nil, errors.New(err.Error()) // It is not final.
	}
	return plan, p.checkHeldPlan(ctx, key, plan)
}

// recall never returns one part of a plan. A coordinator would store it as the whole, and commit without the other parts.
func (p *Participant) recall(ctx context.Context, k barrier.BranchKey) (json.RawMessage, error) {
	keeper, keeps := p.movable.(planKeeper)
	if !keeps {
		return nil, nil
	}
	used, err := keeper.UsedPlan(ctx, k)
	if plans.PartNumber(used) > 0 {
		return nil, errors.New("an earlier attempt has reserved its rows; repeat the request when that attempt has ended")
	}
	return used, err
}

// checkHeldPlan refuses a registration whose branch was tried first with another plan. Its client would commit without a hold for this one.
func (p *Participant) checkHeldPlan(ctx context.Context, k barrier.BranchKey, plan json.RawMessage) error {
	keeper, keeps := p.movable.(planKeeper)
	if !keeps {
		return nil
	}
	held, err := keeper.UsedPlan(ctx, k)
	if err == nil && held != nil && !plans.Equal(held, plan) {
		err = fmt.Errorf("%w: branch %s of %s was already tried with another payload or plan; abort the transaction", barrier.ErrInvalid, k.Branch, k.Gid)
	}
	return err
}

// withPlans returns the jobs that have plans. It passes each other job to start once it has one, so that none waits for another's.
func (p *Participant) withPlans(jobs []*job, start func([]*job)) (planned []*job) {
	if p.planner == nil {
		return jobs
	}
	for _, j := range jobs {
		switch endsByName := j.op.path == ""; {
		case endsByName: // It has no payload, and uses the plan of the hold.
			planned = append(planned, j)
		case plans.Has(j.payload) && isClientsTry(j):
			go j.done(fmt.Errorf("%w: the payload's field %s is reserved", barrier.ErrInvalid, plans.Field))
		case plans.Has(j.payload):
			planned = append(planned, j)
		default:
			go func() {
				if err := p.attachPlan(j); err != nil {
					j.done(err)
					return
				}
				start([]*job{j})
			}()
		}
	}
	return planned
}

func isClientsTry(j *job) bool { return j.op.op == barrier.OpTry && !j.call.Fence.Given() }

func (p *Participant) attachPlan(j *job) error {
	key := barrier.BranchKey{Gid: j.call.Gid, Branch: j.call.BranchID}
	plan, err := p.planner(j.ctx, PlanRequest{Name: branchOf(j.op.path), Payload: j.payload, Key: key, Op: j.op.op, FromClient: isClientsTry(j)})
	if err != nil {
		return err
	}
	if j.payload, err = plans.Attach(j.payload, plan); err != nil {
		return fmt.Errorf("%w: %w", barrier.ErrInvalid, err)
	}
	return nil
}
