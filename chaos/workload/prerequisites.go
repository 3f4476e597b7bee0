package workload

import (
	"cmp"
	"slices"
	"sync"

	"github.com/lockstep-tx/lockstep/chaos/history"
)

// prerequisites keeps a replay to the rules of after and from. A replay has other outcomes than the first run, and a shrunk
// one lacks operations. It would otherwise refund an order that has not committed, which the application never does.
type prerequisites struct {
	mu        sync.Mutex
	committed map[string]bool
	// follower has, by gid, the request that follows it and is not known to have aborted.
	follower map[string]string
}

func newPrerequisites() *prerequisites {
	return &prerequisites{committed: map[string]bool{}, follower: map[string]string{}}
}

// admit reports whether a request may be sent. If so, no other may follow the same commit until this one aborts.
func (p *prerequisites) admit(gid string, request *history.Request) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if slices.ContainsFunc(request.Uses, func(earlier string) bool { return !p.committed[earlier] }) {
		return false
	}
	if request.Follows == "" {
		return true
	}
	if !p.committed[request.Follows] || cmp.Or(p.follower[request.Follows], gid) != gid {
		return false
	}
	p.follower[request.Follows] = gid
	return true
}

// note records the outcome of a request.
func (p *prerequisites) note(op *history.Op) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if op.Value == history.Committed {
		p.committed[op.Gid] = true
	}
	if op.Value == history.Aborted && p.follower[op.Request.Follows] == op.Gid {
		delete(p.follower, op.Request.Follows)
	}
}
