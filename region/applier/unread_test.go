package applier

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// halfRead cannot read the positions of the upper half of the slots.
type halfRead struct{ Journal }

func (j halfRead) Applied(ctx context.Context) (map[[2]int]uint64, error) {
	applied, err := j.Journal.Applied(ctx)
	maps.DeleteFunc(applied, func(at [2]int, _ uint64) bool { return slot.ShardOf(at[1], 2) == 1 })
	return applied, &slot.PartialError{Shards: []error{err, errors.New("down")}}
}

func TestSpreadJournalsUnreadPositionIsNotZero(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	var inHalf [2]uint64
	for i := range 20 {
		gid := fmt.Sprint("g", i)
		r.add(gid, txn.ModeTCC, true)
		inHalf[slot.ShardOf(slot.Of(gid), 2)] += 2 // events, and also effects
	}
	a, stop := r.startWith(nil, func(c *Config) { c.Journal = halfRead{c.Journal} })
	r.until("the readable slots are applied", func() bool { return a.Lag() <= inHalf[1] })
	if stop(); a.Applied() != inHalf[0] || inHalf[1] == 0 {
		t.Errorf("%d effects were applied, want the first of %v", a.Applied(), inHalf)
	}
	a.applied[[2]int{2, 1023}] = 5
	if err := a.look(t.Context()); err != nil || a.Have(2, 1023) != 5 {
		t.Errorf("an unread position went back to %d: %v", a.Have(2, 1023), err)
	}
}
