package server

import (
	"strings"
	"testing"

	dto "github.com/prometheus/client_model/go"

	"github.com/lockstep-tx/lockstep/coordinator/internal/control"
	"github.com/lockstep-tx/lockstep/coordinator/internal/health"
)

func TestTheIncidentMetricHasTheHeadlineWithoutAClientsText(t *testing.T) {
	for kind, isQuoted := range map[health.Kind]bool{health.Journal: true, "link": true, "calls": false} {
		status := &control.Status{
			Regions: []control.Region{{Clients: control.ClientOutcomes{Requests: 4, Failed: 1}}},
			Issues:  []control.Issue{{Summary: "planted", Critical: true, Part: control.Part{Kind: kind, Name: "planted"}}},
		}
		var got dto.Metric
		if err := incidentOf(status).Write(&got); err != nil || got.GetGauge().GetValue() != 0.25 || strings.Contains(got.String(), "planted") != isQuoted {
			t.Errorf("%s: %v, %v", kind, &got, err)
		}
	}
}
