package applier

import (
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
)

// rememberPosted bounds the memory of posted calls. A forgotten call is only repeated.
const rememberPosted = time.Minute

type callKey struct {
	url    string
	gid    txn.Gid
	branch txn.BranchID
}

func keyOf(c *engine.Call) callKey { return callKey{c.URL, c.Gid, c.Branch} }

// Yield holds back the applier's calls to some participants while a takeover posts their backlog. Both would send the same calls.
//
// post returns the calls that were answered with success. The applier takes each such answer for its own, once: it comes from
// the same address and covers the same barrier row.
func (a *Applier) Yield(backlog []*engine.Call, post func() (posted []*engine.Call)) {
	p, lanes := a.pacer, map[*lane]bool{}
	p.mu.Lock()
	for _, call := range backlog {
		lanes[p.laneOf(call, false)] = true
		lanes[p.laneOf(call, true)] = true
	}
	for l := range lanes {
		l.yielding++
	}
	p.mu.Unlock()

	posted := map[callKey]bool{}
	for _, call := range post() {
		posted[keyOf(call)] = true
	}
	time.AfterFunc(rememberPosted, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		clear(posted)
	})

	p.mu.Lock()
	defer p.mu.Unlock()
	p.posted = posted
	for l := range lanes {
		l.yielding--
		p.dispatch(l)
	}
}
