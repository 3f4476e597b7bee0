package control

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/region/registry"
)

func TestTheDataFormatRisesOnlyOnRequestAndNeverFalls(t *testing.T) {
	const refused = -1
	for name, c := range map[string]struct {
		stored, readable int
		isNew, upgrade   bool
		want             int
	}{
		"a new participant":               {0, 2, true, false, 2},
		"a new one with an old endpoint":  {0, 0, true, false, 0},
		"upgraded endpoints":              {0, 2, false, false, 0},
		"an upgrade":                      {0, 2, false, true, 2},
		"an upgrade with an old endpoint": {0, 0, false, true, refused},
		"an old endpoint afterwards":      {2, 0, false, false, refused},
	} {
		p := registry.Participant{Format: c.stored}
		if err := planFormat(&p, c.readable, c.isNew, c.upgrade); (err != nil) != (c.want == refused) || err == nil && p.Format != c.want {
			t.Errorf("%s: format %d, %v; want %d", name, p.Format, err, c.want)
		}
	}
}

func TestAnUpgradeNamesTheRegionThatRunsAnOlderRelease(t *testing.T) {
	t.Parallel()
	endpoint := func(replacesRows bool) string {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			if err := json.NewEncoder(w).Encode(registry.Capabilities{Fenced: true, History: true, ReplaceRows: replacesRows}); err != nil {
				t.Error(err)
			}
		}))
		t.Cleanup(server.Close)
		return server.URL
	}
	check := func(east, west string) error {
		return (&Service{}).Registry().requireEqualEndpoints(t.Context(), &registry.Participant{Name: "credits", Endpoints: map[string]string{"east": east, "west": west}})
	}
	older, newer := endpoint(false), endpoint(true)
	if err := check(newer, older); err == nil || !strings.Contains(err.Error(), "an older release in west;") {
		t.Errorf("with one older endpoint, the check gives %v", err)
	}
	if err := check(older, older); err != nil {
		t.Errorf("endpoints of one older release can still switch to its formats, but the check gives %v", err)
	}
}
