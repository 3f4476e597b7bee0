package barrier

import (
	"maps"
	"sync"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/sqlformat"
)

// This file keeps a session that holds locks from delaying the calls that do not need them. A call whose wait has timed out
// stays out of batches, and hardly waits again. So do other calls for its slots, until one of them succeeds.
// These times affect only progress: a call that gives up has changed nothing.

const (
	// briefLockWait applies to a call that is probably stuck.
	briefLockWait = 5 * time.Millisecond
	// stuckFor is how long a timeout is remembered. It exceeds the pause between a coordinator's first retries.
	stuckFor = 30 * time.Second
	// fullWaitEvery is how often one such call gets the full wait again, so that a busy process cannot starve this one.
	fullWaitEvery = 5 * time.Second
)

// stuckCalls has the time of the last lock timeout of each branch and slot. It is safe for concurrent use.
type stuckCalls struct {
	mu       sync.Mutex
	branches map[BranchKey]time.Time
	slots    [SlotCount]time.Time
	pruned   time.Time
	// waited is when a call last spent the full wait in vain.
	waited time.Time
}

func (s *stuckCalls) has(c *Call) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.branches) == 0 {
		return false
	}
	stuck := time.Since(s.branches[BranchKey{c.Gid, c.BranchID}]) < stuckFor
	for _, f := range c.fences() {
		stuck = stuck || time.Since(s.slots[f.Slot]) < stuckFor
	}
	return stuck
}

// lockWait returns how long a call that runs by itself may wait.
func (s *stuckCalls) lockWait(c *Call, full time.Duration) time.Duration {
	stuck := s.has(c)
	s.mu.Lock()
	defer s.mu.Unlock()
	if stuck && time.Since(s.waited) < fullWaitEvery {
		return min(full, briefLockWait)
	}
	return full
}

// note records how a call that ran by itself has ended.
func (s *stuckCalls) note(c *Call, wait time.Duration, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var at time.Time
	if k := (BranchKey{c.Gid, c.BranchID}); sqlformat.IsLockTimeout(err) {
		if at = time.Now(); s.branches == nil {
			s.branches = map[BranchKey]time.Time{}
		}
		s.branches[k] = at
		if wait > briefLockWait {
			s.waited = at
		}
	} else {
		delete(s.branches, k)
	}
	for _, f := range c.fences() {
		s.slots[f.Slot] = at
	}
	if time.Since(s.pruned) > stuckFor {
		s.pruned = time.Now()
		maps.DeleteFunc(s.branches, func(_ BranchKey, at time.Time) bool { return time.Since(at) > stuckFor })
	}
}
