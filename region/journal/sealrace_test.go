//go:build servers

package journal

import (
	"errors"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/region/journal/sample"
)

// The next owner finishes a transaction. Its decision and the seal arrive while that finish is being applied.
func TestASealThatArrivesDuringABatchDoesNotStopTheSlot(t *testing.T) {
	t.Parallel()
	ctx, url, f := t.Context(), databases["postgres"](t), forcedAt(1)
	j, other, table := open(t, url), open(t, url), &seals{}
	table.add(f.seal)
	cutting, err := server(t, url).BeginTx(ctx, nil)
	if err == nil {
		_, err = cutting.ExecContext(ctx, "LOCK TABLE lockstep_cut")
	}
	if err != nil {
		t.Fatal(err)
	}
	results := make(chan Result, 1)
	go func() {
		finish := Batch{Origin: 3, Offset: -1, Events: numbered(record.Head{}, 203, f.old[1:2])}
		result, err := j.Applier(ApplyConfig{Own: 2, Seals: table.of, Alone: true}).Apply(ctx, finish)
		if err != nil {
			t.Error(err)
		}
		results <- result
	}()
	for waiting := 0; waiting == 0 && len(results) == 0; time.Sleep(5 * time.Millisecond) {
		if err := cutting.QueryRowContext(ctx, "SELECT count(*) FROM pg_locks WHERE relation = 'lockstep_cut'::regclass AND NOT granted").Scan(&waiting); err != nil {
			t.Fatal(err)
		}
	}
	mustAppend(t, other, sample.Decision(f.rows[0]))
	if err := errors.Join(other.all[0].putCut(ctx, cutting, 2, f.n, &f.seal, f.old[0].Head), cutting.Commit()); err != nil {
		t.Fatal(err)
	}
	if result := <-results; result.Applied != 1 {
		t.Errorf("the finish was not applied: %+v", result.Stopped)
	}
}
