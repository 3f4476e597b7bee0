package takeover

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/lockstep-tx/lockstep/region/place"
	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/topology"
)

// TestEveryOtherRegionIsAskedForTheEnd: one that has it is enough; that none has it is known only where all have answered.
func TestEveryOtherRegionIsAskedForTheEnd(t *testing.T) {
	t.Parallel()
	answers := func(row string) []string {
		srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path != "/v1/drift/row" || r.URL.Query().Get("gid") != "a b" {
				t.Errorf("asked for %s", r.URL)
			}
			_, _ = w.Write([]byte(row))
		}))
		t.Cleanup(srv.Close)
		return []string{"http://127.0.0.1:1", srv.URL} // the first of its coordinators is down
	}
	ended, open, unknown := answers(`{"row":{"Finish":{"Seq":7}},"sound":true}`), answers(`{"row":{"Decision":{"Seq":6}},"sound":true}`), answers(`{"sound":false}`)
	down := []string{"http://127.0.0.1:1"}
	for _, x := range []struct {
		name        string
		west, north []string
		where       string
		known       bool
	}{
		{"one has it", open, ended, "north", true},
		{"one has it, one is down", ended, down, "west", true},
		{"none has it", open, unknown, "", true},
		{"one is down", open, down, "", false},
	} {
		regions := map[string]topology.Region{"east": {Admin: down}, "west": {Admin: x.west}, "north": {Admin: x.north}}
		s := &Service{Dependencies: Dependencies{Region: "east", Admin: http.DefaultClient, Place: &place.Place{}, Regions: func() map[string]topology.Region { return regions }}}
		if where, err := s.endedAbroad(t.Context(), "a b"); where != x.where || (err == nil) != x.known {
			t.Errorf("%s: %q, %v", x.name, where, err)
		}
	}
}

// TestARegionThatOwnsNothingIsNotWaitedFor: every slot's owner must be known for that.
func TestARegionThatOwnsNothingIsNotWaitedFor(t *testing.T) {
	t.Parallel()
	m := &slot.Map{}
	if ownsNothing(nil, "west") || ownsNothing(m, "west") {
		t.Error("nobody knows yet what it owns")
	}
	for n := range m {
		m[n].Region = "east"
	}
	if !ownsNothing(m, "west") {
		t.Error("everything is east's")
	}
	if m[7].Region = "west"; ownsNothing(m, "west") {
		t.Error("it has a slot")
	}
}
