package reconcile

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/drifttest"
	"github.com/lockstep-tx/lockstep/region/registry"
)

func TestARowThatNoRegionCanDecodeIsAFinding(t *testing.T) {
	p := drifttest.NewPair(t, 10, 0)
	gid := p.Rows[2].Gid
	const set = "UPDATE lockstep_journal SET closed = ? WHERE gid = ?"
	p.East.Behind(set, []byte("?"), []byte(gid))
	p.West.Behind(set, []byte("?"), []byte(gid))
	summary := func() (out []string) {
		for _, f := range scanAll(p).Findings {
			out = append(out, fmt.Sprint(f.Class, " ", f.Region, " ", f.Gid, " ", f.Repair != ""))
		}
		return out
	}
	if got, want := summary(), []string{"D20 east " + string(gid) + " false", "D20 west " + string(gid) + " false"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	p.East.Behind(set, p.Rows[2].Closed, []byte(gid))
	if got, want := summary(), []string{"D20 west " + string(gid) + " true"}; !slices.Equal(got, want) {
		t.Errorf("with one intact copy: got %q, want %q", got, want)
	}
}

func TestAPeriodThatExpiresBeforeItsScanIsAFinding(t *testing.T) {
	p := drifttest.NewPair(t, 0, 0)
	p.East.Mux = drifttest.NewMux(&Served{Journal: p.East.Journal, Index: 1, Bodies: time.Hour})
	w, _, _ := newWatch(p, time.Minute)
	var from time.Time
	for _, ago := range []time.Duration{3 * time.Hour, 2 * time.Hour} {
		stopped := time.Now().Add(-ago)
		if from.IsZero() {
			from = stopped
		}
		if err := ResetCheckpoint(t.Context(), w.Arbiter, stopped.UnixMilli()); err != nil {
			t.Fatal(err)
		}
		runWindows(p, w, 2)
		all, err := List(t.Context(), w.Arbiter)
		if err != nil || len(all) != 1 || all[0].Class != NotCompared || all[0].Status != Quarantined || all[0].Of.From != from.UnixMilli() {
			t.Fatalf("after %v without scans: %+v, %v", ago, all, err)
		}
	}
}

func TestPayloadsThatTheParticipantCannotReadAreOneFinding(t *testing.T) {
	participant := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		answer := `[{"ops":{"try":"try","confirm":"confirm"}},{"ops":{"try":"try","confirm":"confirm"}}]`
		if r.URL.Path == protocol.Effects {
			answer = `[{"error":"unknown field"},{"error":"unknown field"}]`
		}
		if err := json.NewEncoder(w).Encode(json.RawMessage(answer)); err != nil {
			t.Error(err)
		}
	}))
	defer participant.Close()
	r, rep := newScanner(drifttest.NewPair(t, 0, 0)), &ScanReport{}
	r.Table = registry.NewTable(nil)
	branch := &FinishedBranch{ID: "01", Payload: []byte("{}")}
	part := []asked{{tx: &Finished{Gid: "a", Commit: true}, b: branch}, {tx: &Finished{Gid: "b", Commit: true}, b: branch}}
	err := r.inspect(t.Context(), rep, "east", "credits", participant.URL, part)
	if rep.distinct(); err != nil || len(rep.Findings) != 1 || rep.Findings[0].Class != NotCompared {
		t.Errorf("%+v, %v", rep.Findings, err)
	}
}

// withoutOldData fails the comparison of the journals before a time.
type withoutOldData struct {
	Asker
	beforeMillis int64
}

func (a withoutOldData) Get(ctx context.Context, region, path string) ([]byte, error) {
	var from int64
	if _, err := fmt.Sscanf(path, "/v1/drift/sums?from=%d", &from); err == nil && from < a.beforeMillis {
		return nil, fmt.Errorf("a page of the table is damaged")
	}
	return a.Asker.Get(ctx, region, path)
}

func TestACheckThatSucceedsHidesNoFailureOfAnother(t *testing.T) {
	p := drifttest.NewPair(t, 0, 0)
	w, _, _ := newWatch(p, time.Hour)
	now := time.Now().UnixMilli()
	w.Scanner.Ask, w.stride, w.Memory = withoutOldData{p, now - time.Minute.Milliseconds()}, time.Hour, &Memory{}
	w.at = Checkpoint{To: now, At: now}
	w.second(t.Context())
	w.recheck(t.Context())
	if skipped, _ := w.Gaps(); len(w.gaps) != 2 || !strings.Contains(strings.Join(skipped, ""), "damaged") {
		t.Errorf("after the recheck: %q of %+v", skipped, w.gaps)
	}
	w.Scanner.Ask = p
	w.second(t.Context())
	if skipped, _ := w.Gaps(); len(skipped) > 0 {
		t.Errorf("after the second pass has succeeded: %q", skipped)
	}
}

func TestAReportKnowsHowLongTransactionsHaveBeenInFlight(t *testing.T) {
	if oldest, ok := scanAll(drifttest.NewPair(t, 10, 0)).OldestInFlight(); ok {
		t.Errorf("without lag: %v", oldest)
	}
	p := drifttest.NewPair(t, 10, 3)
	if oldest, ok := scanAll(p).OldestInFlight(); !ok || oldest.UnixMilli() != p.Rows[7].FinishedAt {
		t.Errorf("got %v and %t, want %d", oldest.UnixMilli(), ok, p.Rows[7].FinishedAt)
	}
}
