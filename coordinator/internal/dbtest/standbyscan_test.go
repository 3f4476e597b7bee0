//go:build servers

package dbtest

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/region/journal"
	"github.com/lockstep-tx/lockstep/region/reconcile"
)

// askForLostEvent asks, as a drift scan does, whether a journal has lost an event that it does not have.
func askForLostEvent(t *testing.T, j *journal.Journal) string {
	mux, answer := http.NewServeMux(), httptest.NewRecorder()
	(&reconcile.Served{Journal: j, Index: 1}).Mount(mux)
	mux.ServeHTTP(answer, httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/v1/drift/lost", strings.NewReader(`[{"slot":7,"seq":5}]`)))
	return answer.Body.String()
}

func TestAScanReportsNoLostEventsFromAStandby(t *testing.T) {
	t.Parallel()
	primary, standby, url := streamingPair(t)
	j, err := journal.Open(t.Context(), url)
	must(t, err)
	defer func() { must(t, j.Close()) }()
	written := primary.sql("SELECT pg_current_wal_lsn()::text")
	eventually(t, "the standby has the tables", func() bool { return standby.sql("SELECT pg_last_wal_replay_lsn() >= '"+written+"'") == "true" })

	primary.crash()
	eventually(t, "the answer names the standby", func() bool {
		answer := askForLostEvent(t, j)
		if strings.Contains(answer, `"seq":5`) {
			t.Fatalf("a standby's answer is %s", answer)
		}
		return strings.Contains(answer, "read-only standby")
	})
	standby.promote()
	eventually(t, "the promoted server reports the loss", func() bool { return strings.Contains(askForLostEvent(t, j), `"seq":5`) })
}

func TestAScanReportsLostEventsFromAPrimary(t *testing.T) {
	t.Parallel()
	onSharedServers(t, func(t *testing.T, database string) {
		j, err := journal.Open(t.Context(), database)
		must(t, err)
		defer func() { must(t, j.Close()) }()
		if answer := askForLostEvent(t, j); !strings.Contains(answer, `"seq":5`) {
			t.Errorf("the answer is %s", answer)
		}
	})
}
