package control

import (
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/api/admin"
	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/arbiter/arbitertest"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/topology"
)

func TestASurvivorThatDoesNotListItsDivergencesIsAnOpenCase(t *testing.T) {
	t.Parallel()
	failing := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusServiceUnavailable) }))
	t.Cleanup(failing.Close)
	file := &topology.File{Regions: map[string]topology.Region{"east": {Admin: []string{failing.URL}}, "west": {Admin: []string{failing.URL}}}}
	a, _ := arbitertest.Cluster(t, 1)
	r := &RecoveryRun{s: (&Service{File: file, Arbiter: a, Regions: adminclient.New(file, nil, "", 0), Timeout: time.Minute}).Recovery(), absent: []string{"east"}}
	got := strings.Join(r.divergent(t.Context(), &Abandoned{}), "\n")
	if !strings.Contains(got, "unknown: west did not") || strings.Contains(got, "unknown: east") {
		t.Errorf("want a case for west only:\n%s", got)
	}
}

func TestAWithheldAbortWhoseGidHasAPostingIsAnOpenCase(t *testing.T) {
	t.Parallel()
	withheld := func(gid string) admin.Transaction {
		return admin.Transaction{Gid: gid, Mode: "tcc", Status: "in-doubt", Phase: "running", Reason: "timeout"}
	}
	west := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var answer any = withheld(r.URL.Query().Get("gid"))
		var err error
		switch r.URL.Path {
		case "/v1/transactions":
			answer = admin.List{Transactions: []admin.Transaction{withheld("altered"), withheld("new")}}
		case protocol.Confirmable:
			var query protocol.CommitQuery
			err = json.NewDecoder(r.Body).Decode(&query)
			answer = protocol.CommitAnswer{AnyPosted: query.Gid == "altered"}
		}
		if err := errors.Join(err, json.NewEncoder(w).Encode(answer)); err != nil {
			t.Error(err)
		}
	}))
	t.Cleanup(west.Close)
	a, _ := arbitertest.Start(t)
	wallet := registry.Participant{Name: "wallet", Endpoints: map[string]string{"east": west.URL + "/east", "west": west.URL}, Can: &registry.Capabilities{Apply: true, Movable: true}}
	if err := errors.Join(a.Init(t.Context(), []string{"east", "west"}, time.Now(), func(int) string { return "west" }), registry.Set(t.Context(), a, wallet)); err != nil {
		t.Fatal(err)
	}
	file := &topology.File{Regions: map[string]topology.Region{"west": {Admin: []string{west.URL}}}}
	r := &RecoveryRun{s: (&Service{File: file, Arbiter: a, Regions: adminclient.New(file, nil, "", 0), Timeout: time.Minute}).Recovery(), absent: []string{"east"}}
	got := r.displaced(t.Context(), &Abandoned{changes: []arbiter.Change{{Slot: slot.Of("altered")}, {Slot: slot.Of("new")}}})
	if len(got) != 1 || !strings.HasPrefix(got[0], "altered may be only partly posted") {
		t.Errorf("got %q", got)
	}
}

func TestASagaInDoubtStopsARecoveryOnlyAfterThePolicyHasEnded(t *testing.T) {
	t.Parallel()
	west := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		saga := admin.Transaction{Gid: "g", Mode: "saga", Status: "in-doubt", Phase: "running"}
		if err := json.NewEncoder(w).Encode(admin.List{Transactions: []admin.Transaction{saga}}); err != nil {
			t.Error(err)
		}
	}))
	t.Cleanup(west.Close)
	file := &topology.File{Regions: map[string]topology.Region{"west": {Admin: []string{west.URL}}}}
	service := &Service{File: file, Regions: adminclient.New(file, nil, "", 0), Timeout: time.Minute}
	r := &RecoveryRun{s: service.Recovery(), req: RecoverRequest{WaitMillis: 1}, givenUp: []arbiter.Change{{}}, progress: func(string) {}}
	if err := r.checkDoubts(t.Context()); err != nil {
		t.Errorf("while the policy is kept: %v", err)
	}
	r.givenUp = nil
	if err := r.checkDoubts(t.Context()); err == nil || !strings.Contains(err.Error(), "in doubt in west") {
		t.Errorf("after its end: %v", err)
	}
}
