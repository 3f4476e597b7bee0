package server

import (
	"encoding/json"
	"net/http"
	"os"
	"strings"
	"testing"
)

func TestBackgroundTasksReportTheirLastSuccess(t *testing.T) {
	t.Parallel()
	s := survive(t, func(int) string { return "west" })
	var status RegionStatus
	for _, task := range strings.Fields(`confinement probe-etcd slot-owners membership store-witness replication applier unfinished-commits unreplicated-age paths
		connections file-descriptors reserved-funds find-doubts prove-commits mark-altered abort-unbegun forget-decisions`) {
		eventually(t, task+" has completed a round", func() bool {
			code, _, body := ask(t, web(t, nil), "GET", "http://"+s.addr.Admin+"/v1/region/status", "", "")
			if err := json.Unmarshal([]byte(body), &status); err != nil || code != http.StatusOK {
				t.Fatalf("%d %s: %v", code, body, err)
			}
			return status.TaskSuccessMillis[task] != 0
		})
	}
	if millis, isListed := status.TaskSuccessMillis["incident-metric"]; !isListed || millis != 0 {
		t.Errorf("a task that still waits for its first scrape is listed: %v, with a success at %d", isListed, millis)
	}
	reference, err := os.ReadFile("../../docs/reference/metrics.md")
	if err != nil {
		t.Fatal(err)
	}
	_, _, metrics := ask(t, web(t, nil), "GET", "http://"+s.addr.Admin+"/metrics", "", "")
	for _, task := range []string{"operations", "registration", "embedded-etcd", "seed", "kafka-topic", "participant-recovery"} {
		if strings.Contains(metrics, `{task="`+task+`"}`) {
			t.Errorf("%s has no rounds, but a metric that would stay at 0", task)
		}
	}
	for task := range status.TaskSuccessMillis {
		if !strings.Contains(metrics, `lockstep_task_last_success_timestamp_seconds{task="`+task+`"}`) {
			t.Errorf("the metrics lack %s", task)
		}
		isOneOfSeveral := strings.HasPrefix(task, "probe-") || strings.HasPrefix(task, "search-index-")
		if !isOneOfSeveral && !strings.Contains(string(reference), "`"+task+"`") {
			t.Errorf("the reference lacks %s", task)
		}
	}
}
