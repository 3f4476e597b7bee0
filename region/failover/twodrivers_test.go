package failover

import (
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/region/slot"
)

// A second driver reads the owners just before the first one drains them, and takes the batch for one that was rolled back.
func TestABatchIsCountedIfASecondDriverResetsItsStart(t *testing.T) {
	m := newModel(Handover, 1)
	yes := func(int) bool { return true }
	next := func() Step {
		step := Next(m.runs, Observed{AtMillis: m.now, Owners: &m.owners, Reached: yes, Serves: yes})
		m.runs = step.Run
		return step
	}
	set := func(owner slot.Owner, err error) {
		if err != nil {
			t.Fatal(err)
		}
		m.owners[0] = owner
	}
	drain := next()
	next()
	set(m.owners[0].Drain("west", "op", time.UnixMilli(drain.DeadlineMillis)))
	set(m.owners[0].Close(slot.SealOf(m.owners[0].Epoch, 1, nil)))
	for range 5 {
		if next().Act == Give {
			set(m.owners[0].Give(2))
		}
	}
	if m.runs.Status != Done || len(m.runs.Batches) != 1 {
		t.Errorf("the run is %s with the batches %v", m.runs.Status, m.runs.Batches)
	}
}
