//go:build servers && infra

package javatest

import (
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/chaos/seed"
)

func TestDriftComparesDecisionsWithBarrierRows(t *testing.T) {
	for _, placement := range []string{"shared", "pinned"} {
		t.Run(placement, func(t *testing.T) {
			d := startExampleRegions(t, placement, "LOCKSTEP_TEST_POSTGRES_URL")
			if out := d.pay("payment", 5); !strings.Contains(out, "PHASE_COMMITTED") {
				t.Fatal(out)
			}
			if out := d.awaitOutput(" 4 branches", "drift", "run"); !strings.Contains(out, "0 findings") {
				t.Fatal(out)
			}

			db, _, err := seed.Open(t.Context(), d.Regions[1].DB)
			must(t, err)
			_, err = db.Exec("DELETE FROM dtm_barrier.barrier WHERE branch_id = 'credit' AND op = 'confirm'")
			must(t, err)
			must(t, db.Close())
			t.Log(d.awaitOutput("the decision is commit, but the barrier has these rows: try", "drift", "run"))
		})
	}
}
