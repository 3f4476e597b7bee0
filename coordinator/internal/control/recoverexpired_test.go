package control

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/region/topology"
)

// The seed's failure has gone to another caller, or its coordinator has restarted.
func TestARecoveryDoesNotWaitForASeedThatHasVanished(t *testing.T) {
	t.Parallel()
	west := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		answer := map[string]any{"leads": true, "not_kept": "events of east"}
		if r.URL.Query().Get("needed") == "true" {
			answer["step"] = "reading"
		}
		if err := json.NewEncoder(w).Encode(answer); err != nil {
			t.Error(err)
		}
	}))
	t.Cleanup(west.Close)
	file := &topology.File{Regions: map[string]topology.Region{"west": {Admin: []string{west.URL}}}}
	run := &RecoveryRun{s: (&Service{File: file, Regions: adminclient.New(file, nil, "", 0), Timeout: time.Minute}).Recovery(), progress: func(step string) {
		if strings.HasPrefix(step, "waiting") {
			t.Fatal(step)
		}
	}}
	run.req.Region = "west"
	if err := (automaticRejoin{RecoveryRun: run}).awaitSeed(t.Context(), true); CodeOf(err) != Incomplete {
		t.Errorf("got %v, want an error that repeats the recovery", err)
	}
}
