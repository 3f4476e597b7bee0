package balance

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strconv"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/core"
	"github.com/lockstep-tx/lockstep/participants/internal/slottag"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file performs the actions of the step function. It decides nothing but how long to wait.

const (
	// defaultWait is the time to wait for an outcome if the caller sets no deadline.
	defaultWait = 10 * time.Second
	// grace is the time for reads and receipts after the wait is over.
	grace = 5 * time.Second
)

// pass is one try of an API call. The accounts are read anew for each.
type pass struct {
	service *Service
	view    core.View
	// waitUntil is when the caller stops waiting for an outcome.
	waitUntil time.Time
	// mayBeProvisional applies to the next read; see core.Provisionally.
	mayBeProvisional bool
}

// handle runs f until it ends without ErrBusy or the caller's deadline passes. id is the account that the call is about.
func handle[T any](ctx context.Context, s *Service, id string, f func(context.Context, *pass) (T, error)) (T, error) {
	waitUntil, limited := ctx.Deadline()
	if limited { // The deadline ends only the wait, not the call.
		ctx = context.WithoutCancel(ctx)
	} else {
		waitUntil = time.Now().Add(defaultWait)
	}
	ctx, cancel := context.WithDeadline(ctx, waitUntil.Add(grace))
	defer cancel()
	for pause := 10 * time.Millisecond; ; pause = min(pause+pause/2, 250*time.Millisecond) {
		result, err := f(ctx, &pass{service: s, waitUntil: waitUntil})
		if !errors.Is(err, core.ErrBusy) || time.Until(waitUntil) < pause || !stepAside(ctx) {
			return result, asProblem(err, id)
		}
		time.Sleep(pause)
	}
}

// serve is handle for a call that is one intent. T is the type of its result.
func serve[T any](ctx context.Context, s *Service, id string, intent core.Intent) (T, error) {
	return handle(ctx, s, id, func(ctx context.Context, p *pass) (T, error) { return run[T](ctx, p, intent) })
}

// run steps a request to its end. It returns the zero T if the request has no result.
func run[T any](ctx context.Context, p *pass, intent core.Intent) (T, error) {
	request, action := core.Begin(p.service.name, intent, p.view)
	var provisionalHomes string
	for {
		p.view = request.View
		if end, finished := action.(core.Finish); finished {
			if request.Delayed != nil {
				p.service.log.Debug("the receipt of a committed operation is delayed", "err", request.Delayed)
			}
			result, _ := end.Result.(T)
			return result, end.Err
		}
		answer, err := p.perform(ctx, action)
		if err != nil {
			answer = core.Answer{Kind: core.Failed, Err: err}
		}
		request, action = core.Step(request, answer, p.service.now().UnixMilli())
		if provisionalHomes = cmp.Or(provisionalHomes, answer.Accounts.ProvisionalHomes()); provisionalHomes == "" {
			continue
		}
		if action = core.Provisionally(action, answer, provisionalHomes); action == nil {
			provisionalHomes = ""
			request, action = core.Begin(p.service.name, intent, nil)
		}
	}
}

func (s *Service) now() time.Time {
	if s.Time != nil {
		return s.Time()
	}
	return time.Now()
}

func (p *pass) perform(ctx context.Context, action core.Action) (core.Answer, error) {
	switch action := action.(type) {
	case core.Read:
		accounts, err := p.service.loadView(ctx, action.IDs, p.mayBeProvisional)
		p.mayBeProvisional = false
		return core.Answer{Kind: core.Loaded, Accounts: accounts}, err
	case core.Screen:
		denied, err := p.screen(ctx, action)
		return core.Answer{Kind: core.Screened, Denied: denied}, err
	case core.LookUp:
		return p.lookUp(ctx, action)
	case core.Execute:
		return p.execute(ctx, action)
	case core.Ask:
		replies, err := p.service.coordinator.Read(ctx, &client.ReadRequest{Participant: p.service.name, Accounts: action.Questions, EveryRegion: action.EveryRegion})
		if err != nil || len(replies) < len(action.Questions) {
			return core.Answer{}, coordinatorProblem("", err)
		}
		return core.Answer{Kind: core.Replied, Replies: replies}, nil
	}
	return core.Answer{}, fmt.Errorf("unknown action %T", action)
}

func (p *pass) screen(ctx context.Context, action core.Screen) (denied string, _ error) {
	if p.service.options.Screen == nil {
		return "", nil
	}
	history := p.service.Uses(action.Payment.Merchant, action.Payment.Buyer)
	if prefetched, found := p.view[history.id]; found {
		history.prefetched = &prefetched
	}
	return p.service.options.Screen(ctx, action, history)
}

func (p *pass) lookUp(ctx context.Context, action core.LookUp) (core.Answer, error) {
	switch tx, err := p.service.coordinator.Get(ctx, action.Gid); {
	case err == nil:
		return core.Answer{Kind: core.Found, Transaction: tx}, nil
	case status.Code(err) == codes.NotFound:
		return core.Answer{Kind: core.NotFound}, nil
	case client.InDoubt(err):
		return core.Answer{Kind: core.InDoubt, Err: coordinatorProblem(action.Region, err)}, nil
	default:
		return core.Answer{}, coordinatorProblem(action.Region, err)
	}
}

// execute returns when all branches have ended, or with the current state when the wait is over.
func (p *pass) execute(ctx context.Context, action core.Execute) (core.Answer, error) {
	coordinator, waitUntil := p.service.coordinator, p.waitUntil
	if action.IsReceipt {
		waitUntil = time.Now().Add(grace / 2)
	}
	wait, cancel := context.WithDeadline(ctx, waitUntil)
	defer cancel()
	tx, atCommit, err := p.service.executeUntil(wait, action)
	if err != nil && (status.Code(err) == codes.DeadlineExceeded || !time.Now().Before(waitUntil)) {
		ctx, cancel := context.WithTimeout(ctx, grace/2)
		defer cancel()
		tx, err = coordinator.Execute(ctx, action.Tx, client.Accepted)
	}
	asSent := err == nil
	if status.Code(err) == codes.AlreadyExists {
		tx, err = follow(ctx, coordinator, action.Tx.Gid, waitUntil)
	}
	if status.Code(err) == codes.FailedPrecondition && action.RequiresEpoch() { // The slot has moved, so a new pass must check again.
		return core.Answer{}, core.ErrBusy
	}
	if err != nil {
		return core.Answer{}, coordinatorProblem(action.Region, err)
	}
	return core.Answer{Kind: core.Executed, Transaction: tx, AsSent: asSent, AtCommit: atCommit}, nil
}

// follow waits for an attempt that another request has submitted. The gid is a digest of the operation, so only the stamp,
// the verdict or, if an older release has submitted it, the durability differs.
func follow(ctx context.Context, coordinator Coordinator, gid string, waitUntil time.Time) (client.State, error) {
	for pause := 5 * time.Millisecond; ; pause = min(2*pause, 250*time.Millisecond) {
		tx, err := coordinator.Get(ctx, gid)
		if err != nil || tx.Ended() || time.Until(waitUntil) < pause {
			return tx, err
		}
		time.Sleep(pause)
	}
}

// read reads one account as the start of the pass's view.
func (p *pass) read(ctx context.Context, id string) (_ core.Snapshot, err error) {
	p.view, err = p.service.load(ctx, id)
	return p.view[id], err
}

// newTransaction returns steps under a random gid in the slot of the first.
func newTransaction(participant string, steps ...core.BranchCall) client.Tx {
	tx := client.Tx{Gid: "{" + slottag.Of(slot.Of(steps[0].Account)) + "}" + participant + "-" + rand.Text()}
	for i, s := range steps {
		tx.Branches = append(tx.Branches, s.AsBranch(participant, strconv.Itoa(i+1)))
	}
	return tx
}
