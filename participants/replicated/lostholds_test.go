package replicated_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/barrier"
)

func TestACancelReleasesAHoldBehindACopiedCancel(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, east, _ *site) {
		for gid, path := range map[string]string{"by-name": "/lockstep/settle", "for-another-account": "/spend/cancel"} {
			east.do(gid, 10, "try")
			cancel := barrier.Row{Gid: gid, BranchID: "01", Op: barrier.OpCancel, BarrierID: "01", Reason: barrier.OpCancel, TransType: "tcc"}
			tx, err := east.db.BeginTx(t.Context(), nil)
			must(t, err)
			_, err = east.p.Barrier().WriteEnded(t.Context(), tx, map[int][]barrier.Row{annSlot + 1: {cancel}})
			must(t, err)
			must(t, tx.Commit())
			east.want(990, 10, 0)
			request := httptest.NewRequest(http.MethodPost, path+"?branch_id=01&op=cancel&trans_type=tcc&gid="+gid, strings.NewReader(`{"User":"kim","Amount":10}`))
			request.Header.Set("Lockstep-Slot", fmt.Sprint(barrier.SlotOf(gid)))
			request.Header.Set("Lockstep-Epoch", fmt.Sprint(east.epoch))
			request.Header.Set("Lockstep-Account-Slot", fmt.Sprint(annSlot))
			request.Header.Set("Lockstep-Account-Epoch", fmt.Sprint(east.epoch))
			answer := httptest.NewRecorder()
			if east.handler.ServeHTTP(answer, request); answer.Code != http.StatusOK {
				t.Fatalf("%s: %d %s", gid, answer.Code, answer.Body)
			}
			east.want(1000, 0, 0)
		}
	})
}
