package applier

import (
	"context"
	"fmt"
	"maps"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// marks records whether each call was marked as resent.
type marks struct {
	*copies
	mu     sync.Mutex
	resent map[string]string
}

func (m *marks) Start(c *engine.Call, done func(engine.CallResult)) {
	m.mu.Lock()
	m.resent[string(c.Gid)+"/"+string(c.Branch)] += fmt.Sprint(c.Resent, " ")
	if c.Rerun {
		m.resent[string(c.Gid)+"/"+string(c.Branch)] += "rerun "
	}
	m.mu.Unlock()
	m.copies.Start(c, done)
}

func TestOnlyAnEffectThatMayHaveBeenSentIsMarkedAsResent(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	m := &marks{copies: r.c, resent: map[string]string{}}
	var owners slot.Map
	owners[slot.Of("bob")].Region = "west" // Branch 1 is bob's.
	owners[slot.Of("{s}")] = slot.Owner{Region: "east", Epoch: 101, Status: slot.Active}
	owners[slot.Of("{t}")] = slot.Owner{Region: "east", Epoch: 101, Status: slot.Active, Lost: 2}
	r.c.refuse["{s}retried/0"] = 1
	r.add("{s}before the start", txn.ModeTCC, true)
	r.add("{t}aborted", txn.ModeTCC, false)
	a, stop := r.startWith(nil, func(c *Config) { c.Invoker, c.Owners = m, func() *slot.Map { return &owners } })
	r.writer = a
	caughtUp := func() bool { return a.Lag() == 0 }
	for _, gid := range []string{"{s}new", "{s}retried", "{t}after a loss"} {
		r.until("the applier has caught up", caughtUp)
		r.add(gid, txn.ModeTCC, true)
	}
	r.until("the applier has caught up", caughtUp)
	stop()
	want := map[string]string{
		"{s}before the start/0": "true ", "{s}new/0": "false ", "{s}retried/0": "false true ",
		"{s}before the start/1": "true ", "{s}new/1": "true ", "{s}retried/1": "true ",
		"{t}after a loss/0": "true rerun ", "{t}after a loss/1": "true rerun ",
	}
	if !maps.Equal(m.resent, want) {
		t.Errorf("got %v, want %v", m.resent, want)
	}
}

func TestAChainThatComesBackFromAnotherProcessIsResent(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	m := &marks{copies: r.c, resent: map[string]string{}}
	var owners slot.Map
	owners[slot.Of("{s}")] = slot.Owner{Region: "east", Epoch: 101, Status: slot.Active}
	var isAway atomic.Bool
	var looksWhileAway atomic.Int64
	r.add("{s}first", txn.ModeTCC, true)
	a, stop := r.startWith(nil, func(c *Config) {
		c.Invoker, c.Owners = m, func() *slot.Map { return &owners }
		c.Applies = func(int, int) bool {
			away := isAway.Load()
			if away {
				looksWhileAway.Add(1)
			}
			return !away
		}
	})
	r.until("the applier has caught up", func() bool { return a.Lag() == 0 })
	isAway.Store(true)
	r.add("{s}second", txn.ModeTCC, true)
	seen := looksWhileAway.Load()
	r.until("the applier has seen the event", func() bool { a.Wake(); return looksWhileAway.Load() > seen+2 })
	isAway.Store(false)
	r.until("the applier has caught up", func() bool { return a.Lag() == 0 })
	stop()
	if got := m.resent["{s}second/0"]; got != "true " {
		t.Errorf("marked as resent: %q", got)
	}
}

// Both coordinators believe that the chain is theirs, as after a pause.
func TestOnlyOneOfTwoCoordinatorsSendsAFirstDelivery(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	var owners slot.Map
	owners[slot.Of("{s}")] = slot.Owner{Region: "east", Epoch: 101, Status: slot.Active}
	m := &marks{copies: r.c, resent: map[string]string{}}
	r.add("{s}first", txn.ModeTCC, true)
	configure := func(c *Config) {
		c.Invoker, c.Owners, c.Journal = m, func() *slot.Map { return &owners }, &ownPositions{Journal: c.Journal}
	}
	paused, stopPaused := r.startWith(nil, configure)
	holder, stopHolder := r.startWith(nil, configure)
	r.writer = holder
	caughtUp := func() bool { return paused.Lag()+holder.Lag() == 0 }
	r.until("both have caught up", caughtUp)
	r.add("{s}second", txn.ModeTCC, true)
	r.until("both have caught up", caughtUp)
	stopPaused()
	stopHolder()
	if got := m.resent["{s}second/0"]; strings.Count(got, "false") != 1 || !strings.Contains(got, "true") {
		t.Errorf("marked as resent: %q", got)
	}
}

// ownPositions hides the progress of other appliers. Only one goroutine at a time calls its two methods.
type ownPositions struct {
	Journal
	positions map[[2]int]uint64
}

func (j *ownPositions) Applied(context.Context) (map[[2]int]uint64, error) { return j.positions, nil }

func (j *ownPositions) SetApplied(_ context.Context, seqs map[[2]int]uint64) error {
	j.positions = maps.Clone(seqs)
	return nil
}
