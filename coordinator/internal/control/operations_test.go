package control

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/arbiter/arbitertest"
	"github.com/lockstep-tx/lockstep/region/failover"
	"github.com/lockstep-tx/lockstep/region/failover/conduct"
	"github.com/lockstep-tx/lockstep/region/topology"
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
	err := s.Moves().operation(Actor{Name: "late"}, p.ID).start(t.Context(), p, nil)
	want := conduct.ErrBusy.Error() + ": handover held by test since " + at.UTC().Format(time.RFC3339) + ", of 1 slots from east to west"
	if CodeOf(err) != Busy || !errors.Is(err, conduct.ErrBusy) || err.Error() != want {
		t.Errorf("%v, want %s", err, want)
	}
	if failure, ok := errors.AsType[*Error](err); !ok || failure.Action != awaitOperation {
		t.Errorf("the next step is %+v, want to wait", failure)
	}
}

func TestNoSlotMovesToARegionThatHasNotHeardOfANewDatabaseServer(t *testing.T) {
	t.Parallel()
	a, _ := arbitertest.Cluster(t, 1)
	binding := arbiter.Row{Key: "east/payments", Value: []byte(`{"id":"db","generation":1,"token":{"id":"db","generation":1}}`)}
	if _, err := a.Put(t.Context(), "participant-store", binding); err != nil {
		t.Fatal(err)
	}
	west := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusServiceUnavailable) }))
	defer west.Close()
	file := &topology.File{Regions: map[string]topology.Region{"west": {Admin: []string{west.URL}}}}
	s := &Service{File: file, Arbiter: a, Regions: adminclient.New(file, http.DefaultTransport, "", time.Minute), Timeout: time.Minute}
	op := s.Moves().operation(Actor{Name: "test"}, "move")
	if err := op.start(t.Context(), failover.Plan{ID: "move", Kind: failover.Handover, From: "east", To: "west", Slots: []int{0}, Batch: 1, DeadlineMillis: 5000, Who: "test"}, nil); err != nil {
		t.Fatal(err)
	}
	if _, err := op.Drive(t.Context(), nil); CodeOf(err) != Incomplete || !strings.Contains(err.Error(), "tell west which server has the database of payments in east") {
		t.Errorf("got %v", err)
	}
}
