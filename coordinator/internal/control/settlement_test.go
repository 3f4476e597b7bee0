package control

import (
	"encoding/json"
	"fmt"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/coordinator/internal/settlement"
	"github.com/lockstep-tx/lockstep/region/arbiter/arbitertest"
	"github.com/lockstep-tx/lockstep/region/replica"
	"github.com/lockstep-tx/lockstep/region/topology"
)

// settleAt returns a dry run against one region, whose coordinator responds with the result of answer.
func settleAt(t *testing.T, requestLimit time.Duration, answer func(*http.Request) any) *settleRun {
	coordinator := adminclient.InProcess(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body := answer(r)
		if err := r.Context().Err(); err != nil {
			http.Error(w, err.Error(), http.StatusGatewayTimeout)
		} else if err := json.NewEncoder(w).Encode(body); err != nil {
			t.Error(err)
		}
	}))
	file := &topology.File{Regions: map[string]topology.Region{"east": {Admin: []string{coordinator.Base}}}}
	s := &Service{File: file, Regions: adminclient.New(file, coordinator.HTTP.Transport, "", requestLimit), Timeout: time.Minute}
	return &settleRun{Recovery: s.Recovery(), SettleRequest: SettleRequest{DryRun: true}, pending: map[string]*Divergent{}, results: map[string]*settlement.Result{}}
}

func TestSlowSettlementsOverlapAndGetTheOperatorsTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const step = 2 * adminclient.RequestTimeout
		r := settleAt(t, adminclient.RequestTimeout, func(*http.Request) any {
			time.Sleep(step)
			return settlement.Result{}
		})
		for n := range 16 {
			gid := fmt.Sprint(n)
			r.pending[gid] = &Divergent{Gid: gid, Owner: "east"}
			r.results[gid] = &settlement.Result{}
		}
		began := time.Now()
		results := r.settlePending(t.Context())
		if steps := time.Since(began) / step; len(results) != 16 || steps != 2 {
			t.Errorf("%d results after %d steps", len(results), steps)
		}
		for gid, err := range results {
			if err != nil {
				t.Fatalf("%s: %v", gid, err)
			}
		}
	})
}

func TestListingDivergencesHasNoLimitThatALongListWouldExceed(t *testing.T) {
	r := settleAt(t, 0, func(r *http.Request) any {
		if _, limited := r.Context().Deadline(); limited {
			t.Errorf("%s shares a deadline with other requests", r.URL.Path)
		}
		if r.URL.Path == "/v1/region/divergence" {
			return []replica.DivergenceInfo{{Gid: "a", Decided: "commit"}, {Gid: "b", Decided: "commit"}}
		}
		return map[string]string{"region": "east"}
	})
	r.Arbiter, _ = arbitertest.Start(t)
	if err := r.Arbiter.Init(t.Context(), []string{"east"}, time.Now(), func(int) string { return "east" }); err != nil {
		t.Fatal(err)
	}
	if err := r.discover(t.Context()); err != nil || len(r.pending) != 2 {
		t.Errorf("%d pending transactions, error %v", len(r.pending), err)
	}
}
