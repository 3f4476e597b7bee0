package control

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/region/arbiter/arbitertest"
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
