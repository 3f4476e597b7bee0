package invoke

import (
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
)

// This file holds the calls with MayWait until another call leaves for their participant.

// hold adds a call to those that wait; d.mu is held.
func (v *Invoker) hold(d *destination, ln *lane, j job) {
	if len(ln.held) == 0 {
		v.holding.Store(ln, d)
		ln.heldTimer = time.AfterFunc(v.shareWait, func() { v.flushLane(d, ln) })
	}
	ln.held = append(ln.held, j)
}

// release makes the held calls part of the next batch; d.mu is held. They precede the call that ends their wait, so that a
// try sees the money that they post.
func (v *Invoker) release(ln *lane) {
	if len(ln.held) == 0 {
		return
	}
	ln.heldTimer.Stop()
	v.holding.Delete(ln)
	ln.waiting = append(ln.waiting, ln.held...)
	ln.held = nil
}

func (v *Invoker) flushLane(d *destination, ln *lane) {
	d.mu.Lock()
	defer d.mu.Unlock()
	v.release(ln)
	v.launch(d, ln)
}

var _ engine.CallFlusher = (*Invoker)(nil)

// Flush sends every held call. It does not wait for the answers.
func (v *Invoker) Flush() {
	for ln, d := range v.holding.Range {
		v.flushLane(d.(*destination), ln.(*lane))
	}
}
