package applier

import (
	"strings"
	"sync"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
)

// The bounds of the calls that one lane has in flight.
const (
	minInFlight = 32
	maxInFlight = 2048
	// swampedInFlight is the limit for a participant that has stopped answering in time. It may go on with the calls that timed out,
	// so even minInFlight new ones in each timeout can keep its queue growing.
	swampedInFlight = 2
)

// timeouts has a participant's calls that have timed out since its last answer. Both of its lanes share it.
type timeouts struct {
	calls        int
	accountSlots map[int]bool
}

// isSwamped is false if only one or two accounts hang.
func (t *timeouts) isSwamped() bool { return t.calls >= minInFlight/2 && len(t.accountSlots) > 2 }

// pacer limits the calls in flight to what each participant answers well within the timeout. Without it, a backlog queues at the
// participant until every call times out, including those of live payments, and the retries keep it that way.
type pacer struct {
	invoker engine.Invoker
	mu      sync.Mutex
	lanes   map[laneKey]*lane
	// posted has the calls that a takeover has just made; see Applier.Yield.
	posted map[callKey]bool
}

// laneKey separates retries from first attempts, so that an account that hangs does not delay the others.
type laneKey struct {
	host  string
	retry bool
}

type lane struct {
	limit, inFlight int
	waiting         []waitingCall
	// stepped is when a slow call last changed limit. Calls that started earlier say nothing about the new limit.
	stepped     time.Time
	timeouts    *timeouts
	dispatching bool
	// yielding counts the takeovers that the lane waits for.
	yielding int
}

type waitingCall struct {
	call *engine.Call
	done func(engine.CallResult)
}

// start is Invoker.Start, once the lane has room.
func (p *pacer) start(call *engine.Call, retry bool, done func(engine.CallResult)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	l := p.laneOf(call, retry)
	l.waiting = append(l.waiting, waitingCall{call, done})
	p.dispatch(l)
}

func (p *pacer) laneOf(call *engine.Call, retry bool) *lane {
	_, address, _ := strings.Cut(call.URL, "//")
	host, _, _ := strings.Cut(address, "/")
	key := laneKey{host, retry}
	if p.lanes[key] == nil {
		shared := &timeouts{accountSlots: map[int]bool{}}
		p.lanes[key] = &lane{limit: minInFlight, timeouts: shared}
		p.lanes[laneKey{host, !retry}] = &lane{limit: minInFlight, timeouts: shared}
	}
	return p.lanes[key]
}

// dispatch needs p.mu, and releases it around each call, because an invoker may answer at once.
func (p *pacer) dispatch(l *lane) {
	if l.dispatching {
		return
	}
	l.dispatching = true
	for len(l.waiting) > 0 && l.inFlight < l.limit && l.yielding == 0 {
		next, began := l.waiting[0], time.Now()
		l.waiting[0], l.waiting = waitingCall{}, l.waiting[1:]
		if key := keyOf(next.call); p.posted[key] {
			delete(p.posted, key)
			next.done(engine.CallResult{Call: next.call, Outcome: txn.Done})
			continue
		}
		l.inFlight++
		p.mu.Unlock()
		p.invoker.Start(next.call, func(result engine.CallResult) {
			next.done(result)
			p.mu.Lock()
			defer p.mu.Unlock()
			l.inFlight--
			l.adjust(began, next.call, result)
			p.dispatch(l)
		})
		p.mu.Lock()
	}
	l.dispatching = false
}

func (l *lane) adjust(began time.Time, call *engine.Call, result engine.CallResult) {
	took := time.Since(began)
	isSlow := took > call.Timeout/2
	if isSlow && result.Outcome == txn.Unknown {
		l.timeouts.calls++
		l.timeouts.accountSlots[call.AccountSlot] = true
	} else {
		l.timeouts.calls = 0
		clear(l.timeouts.accountSlots)
	}
	switch {
	case l.timeouts.isSwamped():
		l.stepTo(swampedInFlight)
	case began.Before(l.stepped):
	case isSlow && l.limit >= minInFlight:
		l.stepTo(max(l.limit/2, minInFlight))
	case took >= call.Timeout/4 && l.limit < minInFlight:
		l.stepTo(l.limit + 1)
	case took < call.Timeout/4 && (l.limit < minInFlight || len(l.waiting) > 0 && result.Outcome == txn.Done):
		l.limit = min(l.limit+1, maxInFlight)
	}
}

func (l *lane) stepTo(limit int) {
	l.limit = limit
	l.stepped = time.Now()
}
