package control

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/region/arbiter/arbitertest"
	"github.com/lockstep-tx/lockstep/region/failover"
	"github.com/lockstep-tx/lockstep/region/topology"
)

func TestABatchWaitsForThePreviousAdoptionAndForTheLag(t *testing.T) {
	t.Parallel()
	a, _ := arbitertest.Start(t)
	if err := a.Init(t.Context(), []string{"east", "west"}, time.Now(), func(int) string { return "west" }); err != nil {
		t.Fatal(err)
	}
	// The third answer of each kind is the first that permits the batch.
	var adoptions, lags atomic.Int64
	west := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var answer string
		if r.URL.Path == "/v1/region/accounts" {
			answer = fmt.Sprintf(`{"adopted":{"0":%d}}`, 99+adoptions.Add(1))
		} else {
			answer = fmt.Sprintf(`{"origins":[{"region":"east","lag_ms":%d}]}`, 5003-lags.Add(1))
		}
		if _, err := fmt.Fprint(w, answer); err != nil {
			t.Error(err)
		}
	}))
	defer west.Close()
	file := &topology.File{Regions: map[string]topology.Region{"west": {Admin: []string{west.URL}}}}
	s := &Service{File: file, Arbiter: a, Regions: adminclient.New(file, http.DefaultTransport, "", time.Minute), Timeout: time.Minute}
	run := &failover.Run{Plan: failover.Plan{From: "east", To: "west", Slots: []int{0, 1}, Batch: 1, MaxLagMillis: 5000}, Next: 1, Batches: []failover.Batch{{Slots: []int{0}}}}
	err := s.Moves().operation(Actor{}, "move").prepareBatch(t.Context(), run, run.Current())
	if err != nil || adoptions.Load() != 5 || lags.Load() != 3 {
		t.Errorf("after %d checks of the adoption and %d of the lag: %v", adoptions.Load(), lags.Load(), err)
	}
}

func TestAWaitThatRunsOutPermitsNoBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		op, cause := new(Service).Moves().operation(Actor{}, "move"), errors.New("unadopted")
		if err := op.awaitTarget(t.Context(), time.Minute, func() error { return cause }); !errors.Is(err, cause) || !strings.Contains(err.Error(), "1m0s") {
			t.Errorf("got %v", err)
		}
	})
}

func TestASlowCatchUpIsRepeatedAndThenAccepted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for took, want := range map[time.Duration]int{time.Second: 1, 6 * time.Second: 3, 2 * time.Minute: 1} {
			runs := 0
			err := new(Service).Moves().operation(Actor{}, "move").repeatIfSlow(time.Second, func() error {
				runs++
				time.Sleep(took)
				return nil
			})
			if err != nil || runs != want {
				t.Errorf("a catch-up of %v ran %d times, want %d: %v", took, runs, want, err)
			}
		}
	})
}
