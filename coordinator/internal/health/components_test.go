package health

import (
	"os"
	"strings"
	"testing"
)

func TestEachImpactMatchesItsAlert(t *testing.T) {
	rules, err := os.ReadFile("../../../deploy/monitoring/alerts.yaml")
	if err != nil {
		t.Fatal(err)
	}
	for kind, impact := range Impacts {
		_, rule, _ := strings.Cut(string(rules), "- alert: "+impact.Alert+"\n")
		rule, _, _ = strings.Cut(rule, "- alert: ")
		if !strings.Contains(rule, "/docs/"+impact.Runbook+"\n") || strings.Contains(rule, "severity: critical") != impact.Critical {
			t.Errorf("%s: %+v differs from its rule:\n%s", kind, impact, rule)
		}
	}
}
