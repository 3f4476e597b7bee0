//go:build servers && infra

package javatest

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/proc"
	"github.com/lockstep-tx/lockstep/chaos/seed"
	"github.com/lockstep-tx/lockstep/coordinator/bench/build"
)

func TestDriftComparesDecisionsWithBarrierRows(t *testing.T) {
	bin, err := build.Programs("")
	must(t, err)
	for _, placement := range []string{"shared", "pinned"} {
		t.Run(placement, func(t *testing.T) {
			participant, err := proc.Load(project + "/example/topology.yaml")
			must(t, err)
			participant.Placement = placement
			config := proc.Config{Dir: t.TempDir(), Bin: bin, Participant: participant, Now: func() int64 { return time.Now().UnixNano() }}
			for i := range config.Wallets {
				config.Wallets[i], config.Barriers[i] = database(t, "LOCKSTEP_TEST_POSTGRES_URL")
			}
			d, err := proc.New(t.Context(), config)
			t.Cleanup(func() { must(t, d.Close()) })
			must(t, err)

			east, west := d.Regions[0], d.Regions[1]
			branch := func(name, account string) string {
				return fmt.Sprintf(`{"id":"%s","try_url":"%s/%[1]s/try","confirm_url":"%[2]s/%[1]s/confirm","cancel_url":"%[2]s/%[1]s/cancel","payload":%[3]s}`,
					name, east.Tap.URL(), d.Body(account, 5))
			}
			payment := `{"gid":"payment","wait":"WAIT_FINISHED","branches":[` + branch("debit", east.Accounts[0]) + "," + branch("credit", west.Accounts[0]) + "]}"
			if out := request(t, http.DefaultClient, "http://"+east.HTTP[0]+"/lockstep.v1.Coordinator/Execute", payment); !strings.Contains(out, "PHASE_COMMITTED") {
				t.Fatal(out)
			}
			scanUntil := func(want string) string {
				for deadline := time.Now().Add(20 * time.Second); ; time.Sleep(200 * time.Millisecond) {
					out, err := d.Tool(t.Context(), "drift", "run", "--context", east.File)
					if strings.Contains(out, want) {
						return out
					} else if time.Now().After(deadline) {
						t.Fatalf("no scan reported %q: %v\n%s", want, err, out)
					}
				}
			}
			if out := scanUntil(" 4 branches"); !strings.Contains(out, "0 findings") {
				t.Fatal(out)
			}

			db, _, err := seed.Open(t.Context(), west.DB)
			must(t, err)
			_, err = db.Exec("DELETE FROM dtm_barrier.barrier WHERE branch_id = 'credit' AND op = 'confirm'")
			must(t, err)
			must(t, db.Close())
			t.Log(scanUntil("the decision is commit, but the barrier has these rows: try"))
		})
	}
}
