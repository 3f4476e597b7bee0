//go:build servers

package dbtest

import (
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/internal/journalguard"
	"github.com/lockstep-tx/lockstep/coordinator/store/etcdstore"
	"github.com/lockstep-tx/lockstep/region/journal"
	"github.com/lockstep-tx/lockstep/region/journal/sample"
	"github.com/lockstep-tx/lockstep/region/reconcile"
	"github.com/lockstep-tx/lockstep/region/slot"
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

func TestAStandbyThatHasYetToReplayIsNoLossOfJournalRows(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	primary, standby, url := streamingPair(t)
	primary.sql("ALTER SYSTEM SET synchronous_standby_names = '*'", "SELECT pg_reload_conf()")
	j, err := journal.Open(ctx, url)
	must(t, err)
	defer func() { must(t, j.Close()) }()
	etcd, err := etcdstore.StartEmbedded(ctx, t.TempDir())
	must(t, err)
	defer func() { must(t, etcd.Close()) }()
	written := primary.sql("SELECT pg_current_wal_lsn()::text")
	eventually(t, "the standby has the tables", func() bool { return standby.sql("SELECT pg_last_wal_replay_lsn() >= '"+written+"'") == "true" })
	standby.sql("SELECT pg_wal_replay_pause()::text")
	guard := journalguard.New(j, etcd.Client(), slog.New(slog.DiscardHandler))
	var maker sample.Maker
	must(t, guard.Append(ctx, []engine.Row{maker.Row(sample.Payment{Gid: "paid", BegunAt: 1})}))

	primary.crash()
	eventually(t, "the error names the standby", func() bool {
		loss, err := guard.Find(ctx)
		if err == nil {
			t.Fatalf("the loss on a standby is %+v", loss)
		}
		return strings.Contains(err.Error(), "read-only standby")
	})
	if loss, err := guard.Accept(ctx); err == nil {
		t.Errorf("the loss %+v was accepted on a standby", loss)
	}
	if err := guard.Check(ctx, slot.Of("paid"), 1); !errors.Is(err, engine.ErrUnavailable) || !strings.Contains(err.Error(), "read-only standby") {
		t.Errorf("the answer for an unknown gid is: %v", err)
	}
	standby.promote()
	eventually(t, "the promoted server has lost nothing", func() bool {
		loss, err := guard.Find(ctx)
		return err == nil && len(loss.Slots) == 0
	})
	must(t, guard.Check(ctx, slot.Of("paid"), 1))
}
