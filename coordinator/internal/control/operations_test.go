package control

import (
	"errors"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/region/arbiter/arbitertest"
	"github.com/lockstep-tx/lockstep/region/failover"
	"github.com/lockstep-tx/lockstep/region/failover/conduct"
)

// The second operator passed every guard before the first one took the lock.
func TestTheLoserOfARaceLearnsWhoHoldsTheLock(t *testing.T) {
	t.Parallel()
	a, _ := arbitertest.Cluster(t, 1)
	s := &Service{Arbiter: a, Timeout: time.Minute}
	p := failover.Plan{ID: "held", Kind: failover.Handover, From: "east", To: "west", Slots: []int{0}, Batch: 1, DeadlineMillis: 5000, Who: "test"}
	at := time.Now()
	if err := s.deployment().conductor(Actor{Name: "test"}).Start(t.Context(), p, at); err != nil {
		t.Fatal(err)
	}
	p.ID = "late"
	err := s.Moves().operation(Actor{Name: "late"}, p.ID).start(t.Context(), p)
	want := conduct.ErrBusy.Error() + ": handover held by test since " + at.UTC().Format(time.RFC3339) + ", of 1 slots from east to west"
	if CodeOf(err) != Busy || !errors.Is(err, conduct.ErrBusy) || err.Error() != want {
		t.Errorf("%v, want %s", err, want)
	}
	if failure, ok := errors.AsType[*Error](err); !ok || failure.Action != awaitOperation {
		t.Errorf("the next step is %+v, want to wait", failure)
	}
}
