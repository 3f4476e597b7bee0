package engine

import (
	"testing"
	"testing/synctest"

	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/slot"
)

func TestSpreadJournalsFailedRowsDoNotDelayTheOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := newRowQueue()
		written := q.retryFailed([]Row{{Gid: "a"}, {Gid: "b", Slot: 512}}, &slot.PartialError{Shards: []error{nil, ErrUnavailable}})
		q.put([]Row{{Gid: "c", Slot: 513}, {Gid: "d"}})
		if got := writesOf(q); len(written) != 1 || written[0].Gid != "a" || got != "d at 50ms, bc at 500ms" {
			t.Errorf("%v count as written, and then %s", written, got)
		}
	})
}

type downFor struct {
	Journal
	gid txn.Gid
}

func (j downFor) CheckSlot(n int) error {
	if n == slot.Of(string(j.gid)) {
		return ErrUnavailable
	}
	return nil
}

func TestSpreadJournalsFilterIsUnusedWhileItsDatabaseIsDown(t *testing.T) {
	k := knownIn(downFor{gid: "down"})
	for n := range k.slots {
		k.slots[n].built = true
	}
	if !k.MaybeKnown("down") || k.MaybeKnown("up") {
		t.Errorf("looked up: down %t, up %t", k.MaybeKnown("down"), k.MaybeKnown("up"))
	}
}
