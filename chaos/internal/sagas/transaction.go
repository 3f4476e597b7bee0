package sagas

import (
	"fmt"
	"slices"
	"sync"

	"github.com/lockstep-tx/lockstep/chaos/history"
)

// step is the participant's state of one step.
type step struct {
	// isCompensated without isApplied is the barrier's row that stops a late action.
	isApplied, isCompensated bool
	// hasWaited means that its action was answered ONGOING.
	hasWaited bool
}

func (s step) isInEffect() bool { return s.isApplied && !s.isCompensated }

// transaction is what the client and the participant know of a saga or message.
type transaction struct {
	*kind
	gid string

	mu sync.Mutex
	// These fields belong to the participant. local is the outcome of the sender's local transaction.
	state      [stepCount]step
	local      history.Value
	isReleased bool
	// These fields belong to the client. isSent means that it has nothing left to send, and isRejected that it gave up after 429.
	attempts                                                     int
	hasPrepared, isSent, isAcknowledged, isRejected, hasFinished bool
	// answer is the first outcome that a coordinator reported.
	answer     history.Value
	violations []string
}

// locked runs a function with the transaction's lock.
func (t *transaction) locked(f func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	f()
}

// is evaluates a condition with the transaction's lock.
func (t *transaction) is(condition func(*transaction) bool) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return condition(t)
}

// The methods below require the lock.

func (t *transaction) violate(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); !slices.Contains(t.violations, text) {
		t.violations = append(t.violations, text)
	}
}

func (t *transaction) noteAnswer(value history.Value, coordinator string) {
	if t.answer == history.None {
		t.answer = value
	} else if t.answer != value {
		t.violate("it was reported as %s, and then as %s by %s", t.answer, value, coordinator)
	}
}

func (t *transaction) isOver() bool { return t.hasFinished || t.isRejected }

// isWaiting reports whether its first step has taken effect, and its second was answered ONGOING and has not.
func (t *transaction) isWaiting() bool {
	return t.state[0].isInEffect() && t.state[1].hasWaited && !t.state[1].isApplied
}

func (t *transaction) stepsInEffect() (n int) {
	for _, s := range t.state {
		if s.isInEffect() {
			n++
		}
	}
	return n
}

func (t *transaction) isHalfDoneSaga() bool {
	n := t.stepsInEffect()
	return !t.isMessage && t.isAcknowledged && n > 0 && n < stepCount
}
