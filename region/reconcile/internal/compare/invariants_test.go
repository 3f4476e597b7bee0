package compare

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/region/reconcile/internal/findings"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/remote"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

func TestInvariantsIgnoreLagAndPaymentsInFlight(t *testing.T) {
	side := func(name string, posted, pending int64) reading {
		return reading{Equations: map[string]map[string]total{"payments": {name: {posted, pending}}}}
	}
	credited, fault := []reading{side("credits", 30, 0)}, reading{Violations: map[string]string{"ann": "overdrawn"}}
	for name, c := range map[string]struct {
		east, west []reading
		want       string
		closes     bool
	}{
		"balanced":               {[]reading{side("debits", 30, 0)}, credited, "", true},
		"confirm in flight":      {[]reading{side("debits", 0, 30)}, credited, "", true},
		"paid between the reads": {[]reading{side("debits", 0, 0), side("debits", 30, 0)}, credited, "", false},
		"created under load":     {[]reading{side("debits", 0, 0), side("debits", 5, 5)}, credited, "credits exceeds that of debits by at least 20", false},
		"lagging replica":        {[]reading{fault}, []reading{{}}, "", true},
		"transient fault":        {[]reading{fault, {}}, []reading{fault}, "", true},
		"lasting fault":          {[]reading{fault}, []reading{fault}, "overdrawn", true},
	} {
		r := &Scanner{Moving: time.Millisecond, looked: newLooked(0), Client: remote.Client{Regions: []string{"east", "west"}, Table: registry.NewTable([]registry.Participant{{
			Name: "p", Can: &registry.Capabilities{Apply: true}, Endpoints: map[string]string{"east": serveReadings(t, 0, c.east), "west": serveReadings(t, 1, c.west)}}})}}
		rep := &Report{}
		scan := &stateScan{Scanner: r, rep: rep, name: "p", audits: map[string]*audit{"east": {Invariants: true}, "west": {Invariants: true}}}
		scan.invariants(t.Context(), r.Regions)
		if len(rep.Skipped) > 0 || len(rep.Findings) != min(len(c.want), 1) || c.want != "" && !strings.Contains(rep.Findings[0].Text, c.want) {
			t.Errorf("%s: %+v, skipped %v", name, rep.Findings, rep.Skipped)
		}
		if got := r.overNow(t.Context(), &findings.Finding{Class: findings.Invariant, Participant: "p", Account: "payments"}); got != c.closes {
			t.Errorf("%s: an earlier finding about payments closes: %t", name, got)
		}
	}
}

// serveReadings answers with each reading in turn, as the home of every second slot.
func serveReadings(t *testing.T, firstSlot int, readings []reading) string {
	var asked atomic.Int64
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		answer := readings[min(int(asked.Add(1)), len(readings))-1]
		for n := firstSlot; n < slot.Count; n += 2 {
			answer.Homes = append(answer.Homes, n)
		}
		if err := json.NewEncoder(w).Encode(answer); err != nil {
			t.Error(err)
		}
	}))
	t.Cleanup(server.Close)
	return server.URL
}
