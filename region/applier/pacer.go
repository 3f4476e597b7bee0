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
)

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
	// reduced is when limit was last halved. Calls that started earlier say nothing about the new limit.
	reduced     time.Time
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
		p.lanes[key] = &lane{limit: minInFlight}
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
			l.adjust(began, next.call.Timeout, result)
			p.dispatch(l)
		})
		p.mu.Lock()
	}
	l.dispatching = false
}

func (l *lane) adjust(began time.Time, timeout time.Duration, result engine.CallResult) {
	switch took := time.Since(began); {
	case began.Before(l.reduced):
	case took > timeout/2:
		l.limit, l.reduced = max(l.limit/2, minInFlight), time.Now()
	case took < timeout/4 && len(l.waiting) > 0 && result.Outcome == txn.Done:
		l.limit = min(l.limit+1, maxInFlight)
	}
}
