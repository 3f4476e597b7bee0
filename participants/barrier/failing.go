package barrier

import (
	"maps"
	"sync"
	"time"
)

// failingCalls remembers the calls that failed a shared transaction and then failed alone, for stuckFor.
// Their caller repeats them, and each repeat would otherwise make all other calls of its batch run alone.
// It affects only which calls share a transaction, and is safe for concurrent use.
type failingCalls struct {
	mu     sync.Mutex
	failed map[callKey]time.Time
	pruned time.Time
}

// callKey includes the operation, because the cancel of a failing try usually succeeds.
type callKey struct{ gid, branch, op string }

func (f *failingCalls) has(c *Call) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	at, ok := f.failed[callKey{c.Gid, c.BranchID, c.Op}]
	return ok && time.Since(at) < stuckFor
}

func (f *failingCalls) add(c *Call) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.failed == nil {
		f.failed = map[callKey]time.Time{}
	}
	f.failed[callKey{c.Gid, c.BranchID, c.Op}] = time.Now()
	if time.Since(f.pruned) > stuckFor {
		f.pruned = time.Now()
		maps.DeleteFunc(f.failed, func(_ callKey, at time.Time) bool { return time.Since(at) > stuckFor })
	}
}
