package control

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/coordinator/internal/health"
	"github.com/lockstep-tx/lockstep/region/topology"
)

func TestAParticipantThatNoLongerChecksItsDatabaseIsAWarning(t *testing.T) {
	t.Parallel()
	west := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		checked := health.Observed(health.Participant, "west", "payments", nil)
		rolledBack := health.Observed(health.Participant, "west", "wallet", nil)
		rolledBack.Unchecked = true
		if err := json.NewEncoder(w).Encode([]health.Component{checked, rolledBack}); err != nil {
			t.Error(err)
		}
	}))
	t.Cleanup(west.Close)
	file := &topology.File{Regions: map[string]topology.Region{"west": {Admin: []string{west.URL}}}}
	checks := (&Service{Regions: adminclient.New(file, nil, "", 0)}).Monitor().storeChecks(t.Context(), "west")
	if len(checks) != 1 || !checks[0].Warning || firstFailure(checks) != nil {
		t.Errorf("got %+v, want one warning", checks)
	}
}
