package main

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/region/reconcile"
	"github.com/lockstep-tx/lockstep/region/slot"
)

func serveJSON(t *testing.T, v any) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		if err := json.NewEncoder(w).Encode(v); err != nil {
			t.Error(err)
		}
	}
}

func TestCommandsFailWhileAccountsAreUnusable(t *testing.T) {
	t.Parallel()
	w := left(t)
	w.admin["west"].Handle("GET /v1/region/accounts", serveJSON(t, engine.AdoptionStatus{
		Adopted: map[int]slot.Epoch{0: 202, 4: 102, 6: 202, 8: 202}, Failed: map[int]string{2: "no_account ann"}, Running: []int{2, 10},
	}))
	srv := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(srv.Close)
	w.must("participant", "set", "credits", "--endpoint", "east="+srv.URL+"/e,west="+srv.URL+"/w")
	const failOver = failOverEast + " --accounts-wait 1ms --slots "
	w.expect(failOver+"8", exitFailure, "the slots have moved, but participant credits: placement pinned (inferred)")
	w.expect("region verify", exitFailure, "FAIL participant credits: placement pinned")
	w.must("participant", "set", "credits", "--placement", "pinned")
	w.expect(failOver+"0", exitOK, "done")
	w.expect(failOver+"2,4,10", exitFailure, "the slots have moved", "slots 2: no_account ann", "slots 4: no coordinator reports them",
		"slots 10: their adoption is still in progress")
	srv.Close()
	w.expect(failOver+"6", exitFailure, "participant credits does not answer in west")
	w.expect("region verify", exitFailure, "FAIL accounts in west", "no_account ann", "ok   participant credits: placement pinned", "FAIL participants in west")
}

func TestDriftVerifyFailsOnUnregisteredParticipants(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.must("region", "init")
	w.looked("east", "west")
	// A pattern with a host takes precedence over the journal's route.
	w.admin["west"].Handle("GET 127.0.0.1/v1/drift/finished", serveJSON(t, reconcile.FinishedAnswer{
		List: []reconcile.Finished{{Gid: "g", Branches: []reconcile.FinishedBranch{{URL: "http://user:secret@shop.test:80/pay/confirm"}}}},
	}))
	w.expect("drift verify", exitFailure, "were not compared: shop.test:80.")
	w.expect("drift verify --registered-only", exitOK, "0 findings")
}
