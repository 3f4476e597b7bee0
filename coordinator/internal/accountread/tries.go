package accountread

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/api/apipb"
	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file keeps a try under --survive region from being refused because an acknowledged commit is not confirmed yet.
//
// A refusal says whether its account had holds. If it had none, the home had posted every acknowledged commit, and the refusal stands.
// Otherwise the account is read, which waits for those commits, and the try is sent once more. That is safe because a refused try
// leaves nothing behind, and because the engine sends no cancel until this call has ended. It is sent even if the read meets no hold,
// because a confirm may have arrived in between.

const (
	// causeLocked is the cause of a refusal that ends with another transaction's hold.
	causeLocked = "locked"
	// deadlockAfter is the age from which a transaction with an unanswered try may be waiting for a lock itself.
	deadlockAfter = time.Second
	// A deferred try waits for a quarter of its transaction's age, within these limits.
	minTryPause = 20 * time.Millisecond
	maxTryPause = time.Second
)

// Tries is an engine.Invoker that repeats the tries whose refusals may be premature.
type Tries struct {
	next   engine.Invoker
	reader func() *Server

	ctx     context.Context
	cancel  context.CancelFunc
	mu      sync.Mutex // orders the start of a repeat with Close
	repeats sync.WaitGroup
}

// NewTries wraps an invoker. reader is called only after a refusal.
func NewTries(next engine.Invoker, reader func() *Server) *Tries {
	ctx, cancel := context.WithCancel(context.Background())
	return &Tries{next: next, reader: reader, ctx: ctx, cancel: cancel}
}

// Close ends the waiting. Call it before closing the wrapped invoker.
func (t *Tries) Close() {
	t.mu.Lock()
	t.cancel()
	t.mu.Unlock()
	t.repeats.Wait()
}

// Start implements engine.Invoker.
func (t *Tries) Start(call *engine.Call, done func(engine.CallResult)) {
	if call.Op != txn.OpTry {
		t.next.Start(call, done)
		return
	}
	t.next.Start(call, func(result engine.CallResult) {
		if !mayBePremature(result) {
			done(result)
			return
		}
		// This callback must not block, because it runs on a worker that the awaited confirms need.
		if !t.startUnlessClosed(func() { t.repeat(call, result, done) }) {
			done(deferred(result, "the coordinator is stopping"))
		}
	})
}

func mayBePremature(result engine.CallResult) bool {
	return result.Outcome == txn.Refused && result.HeldAccount != ""
}

func (t *Tries) startUnlessClosed(work func()) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ctx.Err() != nil {
		return false
	}
	t.repeats.Go(work)
	return true
}

func (t *Tries) repeat(call *engine.Call, refusal engine.CallResult, done func(engine.CallResult)) {
	found, err := t.reader().awaitCommits(t.ctx, refusal)
	switch {
	case errors.Is(err, errNoInquiry):
		done(refusal)
	case err != nil:
		done(deferred(refusal, err.Error()))
	default:
		t.next.Start(call, func(second engine.CallResult) { done(judgeSecondTry(second, found, time.Now())) })
	}
}

// errNoInquiry means that the holds of an account cannot be examined, now or later.
var errNoInquiry = errors.New("the account does not survive a region, or its participant lists no holds")

// awaitCommits returns once a refusal's account has every commit that was acknowledged before the refusal.
func (s *Server) awaitCommits(ctx context.Context, refusal engine.CallResult) (inquiry, error) {
	account, err := url.QueryUnescape(refusal.HeldAccount)
	if err != nil || s.Do == nil {
		return inquiry{}, errNoInquiry
	}
	participant := s.Participants().Named(refusal.Call.Participant)
	isReplicated := participant != nil && participant.EffectivePlacement() == registry.Replicated
	if !isReplicated || !s.Owners()[slot.Of(account)].Strict {
		return inquiry{}, errNoInquiry
	}
	r, inquiries := s.readCommitted(ctx, &apipb.ReadRequest{Accounts: []string{account}}, participant)
	value := r.values[0]
	answer := r.answers[value.Region]
	switch {
	case answer.accounts[account].omitsHolds, isUnsupported(answer.err):
		return inquiry{}, errNoInquiry
	case value.Error != "":
		return inquiry{}, errors.New(value.Error)
	case len(value.Value) == 0:
		return inquiry{}, fmt.Errorf("account %q is moving", account)
	}
	return inquiries[account], nil
}

// isUnsupported reports whether a participant does not serve the read at all.
func isUnsupported(err error) bool {
	if answer, isAnswer := errors.AsType[*protocol.StatusError](err); isAnswer {
		lasting := []int{http.StatusBadRequest, http.StatusUnauthorized, http.StatusForbidden, http.StatusNotFound, http.StatusMethodNotAllowed, http.StatusNotImplemented}
		return slices.Contains(lasting, answer.Code)
	}
	return errors.Is(err, errNoHTTPEndpoint)
}

// judgeSecondTry turns a refusal that is still premature into a deferral. The engine then repeats the try until the transaction's timeout.
func judgeSecondTry(second engine.CallResult, found inquiry, now time.Time) engine.CallResult {
	// A branch that names no account has the epoch of its transaction's slot instead.
	hasNewHome := second.Call.AccountSlot == found.slot && second.Call.AccountEpoch != uint64(found.epoch)
	switch {
	case !mayBePremature(second):
		return second
	case hasNewHome:
		return deferred(second, "the account has a new home")
	case second.Report.Cause == causeLocked && !mayDeadlock(second.Call, found.undecided, now):
		return deferred(second, second.Text)
	}
	return second
}

// mayDeadlock reports whether a try might wait for ever for the holds of some transactions. The clock affects only who gives up.
//
// In every cycle of waiting transactions, either one waits for itself, or one waits for an older one that has an unanswered try.
func mayDeadlock(call *engine.Call, holders []*txn.State, now time.Time) bool {
	return slices.ContainsFunc(holders, func(holder *txn.State) bool {
		isOlder := holder.BegunAt < call.BegunAt || holder.BegunAt == call.BegunAt && holder.Gid < call.Gid
		isWaiting := slices.ContainsFunc(holder.Branches, func(b txn.Branch) bool { return b.Try != "" && b.One.Status == txn.OpPending })
		isSlow := now.Sub(time.UnixMilli(holder.BegunAt)) >= deadlockAfter
		return holder.Gid == call.Gid || isOlder && isWaiting && isSlow
	})
}

func deferred(refusal engine.CallResult, why string) engine.CallResult {
	age := time.Since(time.UnixMilli(refusal.Call.BegunAt))
	return engine.CallResult{
		Call: refusal.Call, Outcome: txn.Deferred, Text: why, StartedAt: refusal.StartedAt, Took: refusal.Took,
		RetryAfter: min(max(age/4, minTryPause), maxTryPause),
	}
}
