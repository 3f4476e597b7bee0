package main

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/api/admin"
	"github.com/lockstep-tx/lockstep/region/registry"
)

func TestAFailoverWaitsUntilOpenTriesHaveARecord(t *testing.T) {
	t.Parallel()
	w := left(t)
	const recordedAt = 3
	var reads atomic.Int32
	w.admin["west"].HandleFunc("GET /v1/transaction", func(rw http.ResponseWriter, r *http.Request) {
		if r.FormValue("gid") != "order-7" || reads.Add(1) < recordedAt {
			http.NotFound(rw, r)
			return
		}
		serveJSON(t, admin.Transaction{Gid: "order-7", Status: "in-doubt"})(rw, r)
	})
	out := w.must(strings.Fields(failOverEast)...)
	if reads.Load() != recordedAt || !strings.Contains(out, "tx list --in-doubt") || strings.Contains(out, "may be incomplete") {
		t.Errorf("the failover returned after %d reads of the transaction, want %d:\n%s", reads.Load(), recordedAt, out)
	}
}

func TestAFailoverWarnsIfAParticipantDoesNotListItsTries(t *testing.T) {
	t.Parallel()
	w := left(t)
	srv := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(srv.Close)
	silent := registry.Participant{Name: "credits", Placement: registry.Shared, Can: &registry.Capabilities{Tries: true}, Endpoints: map[string]string{"east": srv.URL, "west": srv.URL}}
	if err := registry.Set(t.Context(), w.arbiter, silent); err != nil {
		t.Fatal(err)
	}
	const warning = "may be incomplete: open tries could not be read from credits in west"
	w.expect(failOverEast+" --slots 0", exitOK, "# the list "+warning)
	srv.Close()
	w.expect(failOverEast+" --slots 2", exitFailure, "participant credits does not answer in west", "the list of transactions in doubt "+warning)
}
