package journal

import (
	"errors"
	"path/filepath"
	"sync"
	"testing"

	"github.com/lockstep-tx/lockstep/region/slot"
)

func TestACutThatFailsStopsNoCutThatSharesItsTransaction(t *testing.T) {
	j, err := Open(t.Context(), "sqlite:"+filepath.Join(t.TempDir(), "journal.db"))
	if err != nil {
		t.Fatal(err)
	}
	const slots, damaged = 32, 7
	hold, err := j.of(0).write.BeginTx(t.Context(), nil) // The cuts gather meanwhile.
	if err != nil {
		t.Fatal(err)
	}
	var started, ended sync.WaitGroup
	started.Add(slots)
	for n := range slots {
		ended.Go(func() {
			seal := slot.SealOf(slot.Initial(1), 0, make([]byte, 32))
			if seal.Forced = true; n == damaged {
				seal.Seq, seal.Chain = 1, "no chain"
			}
			started.Done()
			if _, err := j.Cut(t.Context(), n, *seal); errors.Is(err, ErrContradicts) != (n == damaged) {
				t.Errorf("slot %d: %v", n, err)
			}
		})
	}
	started.Wait()
	err = hold.Rollback()
	ended.Wait()
	cuts, cutsErr := j.Cuts(t.Context(), 1)
	if err := errors.Join(err, cutsErr, j.Close()); err != nil || len(cuts) != slots-1 {
		t.Fatalf("%d chains are cut, want %d: %v", len(cuts), slots-1, err)
	}
}
