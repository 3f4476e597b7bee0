package replicated_test

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/participants/participanttest"
	"github.com/lockstep-tx/lockstep/participants/replicated"
)

func TestConformanceExplainsFaultyBranches(t *testing.T) {
	clock, leaky := spend, spend
	clock.Confirm = func(c *credits, _ request) { c.Tier = time.Now().Format(time.TimeOnly) }
	leaky.Cancel = func(c *credits, r request) { c.Free += r.Amount }
	for name, tc := range map[string]struct {
		branch   replicated.Branch[credits, request]
		failures int
		want     string
	}{
		"clock":     {clock, 1, `account "ann o'?", field Tier: "`},
		"leaky":     {leaky, 1, "field Held: 0 before Try, 1 after Cancel"},
		"invisible": {spend, 0, "NOT CHECKED  repeats of try and confirm move the money once"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSite(t, sqlite, true)
			s.open(1000)
			replicated.Handle(s.accounts, name, tc.branch)
			mux := http.NewServeMux()
			mux.Handle("/", s.p.Handler())
			mux.HandleFunc("/balances", func(w http.ResponseWriter, _ *http.Request) {
				if _, err := w.Write([]byte(`{"other":1}`)); err != nil {
					t.Error(err)
				}
			})
			server := httptest.NewServer(mux)
			defer server.Close()
			u := server.URL + "/" + name
			r, err := participanttest.Check(t.Context(), participanttest.Target{Try: u + "/try", Confirm: u + "/confirm", Cancel: u + "/cancel",
				Payload: payload(1), StateURL: server.URL + "/balances", RegionURL: server.URL, Seed: "fixed", Timeout: time.Minute})
			must(t, err)
			var out strings.Builder
			r.Write(&out)
			if r.Count(participanttest.Fail) != tc.failures || !strings.Contains(out.String(), tc.want) {
				t.Errorf("want %d failures and %q:\n%s", tc.failures, tc.want, &out)
			}
		})
	}
}
