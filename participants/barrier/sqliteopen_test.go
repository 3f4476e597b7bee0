package barrier_test

import (
	"path/filepath"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/participants/barrier"
)

func TestANewSQLiteFileCanBeOpenedConcurrently(t *testing.T) {
	for range 200 {
		file := filepath.Join(t.TempDir(), "new.db")
		var openers errgroup.Group
		for range 3 {
			openers.Go(func() error {
				db, err := barrier.OpenSQLite(t.Context(), file)
				if err != nil {
					return err
				}
				return db.Close()
			})
		}
		if err := openers.Wait(); err != nil {
			t.Fatal(err)
		}
	}
}
