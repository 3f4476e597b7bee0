package docs

import (
	"strings"
	"testing"

	"gopkg.in/yaml.v3"
)

func TestEveryAlertHasARunbookAndATest(t *testing.T) {
	var file struct {
		Groups []struct {
			Rules []struct {
				Alert       string
				Annotations map[string]string
			}
		}
	}
	if err := yaml.Unmarshal([]byte(read(t, root+"/deploy/monitoring/alerts.yaml")), &file); err != nil || len(file.Groups) == 0 {
		t.Fatalf("no rules: %v", err)
	}
	page, tests := read(t, "reference/observability.md"), read(t, root+"/deploy/monitoring/alerts_test.yaml")
	for _, group := range file.Groups {
		for _, rule := range group.Rules {
			// TestLinksLeadSomewhere follows the page's links.
			_, runbook, _ := strings.Cut(rule.Annotations["runbook_url"], "/docs/")
			_, row, _ := strings.Cut(page, "| `"+strings.TrimPrefix(rule.Alert, "Lockstep")+"` |")
			if row, _, _ = strings.Cut(row, "\n"); runbook == "" || !strings.Contains(row, "](../"+runbook+")") {
				t.Errorf("reference/observability.md does not link %s to its runbook %q", rule.Alert, runbook)
			}
			if !strings.Contains(tests, "alertname: "+rule.Alert+"\n") {
				t.Errorf("%s has no promtool test", rule.Alert)
			}
		}
	}
}
