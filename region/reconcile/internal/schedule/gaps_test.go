package schedule

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/region/reconcile/internal/drifttest"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/findings"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/remote"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/serve"
)

func TestAPeriodThatExpiresBeforeItsScanIsAFinding(t *testing.T) {
	p := drifttest.NewPair(t, 0, 0)
	p.East.Mux = drifttest.NewMux(&serve.Served{Journal: p.East.Journal, Index: 1, Bodies: time.Hour})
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
		all, err := findings.List(t.Context(), w.Arbiter)
		if err != nil || len(all) != 1 || all[0].Class != findings.NotCompared || all[0].Status != findings.Quarantined || all[0].Of.From != from.UnixMilli() {
			t.Fatalf("after %v without scans: %+v, %v", ago, all, err)
		}
	}
}

// withoutOldData fails the comparison of the journals before a time.
type withoutOldData struct {
	remote.Asker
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
