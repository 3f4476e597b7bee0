package replicated_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/barrier"
)

func TestOnlyADemotionExcusesAMissingHoldInACancelByName(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, east, _ *site) {
		east.do("dropped", 10, "try")
		east.ok("POST", "/lockstep/homes", fmt.Sprintf(`[{"slot":%d,"epoch":202}]`, annSlot))
		east.ok("POST", fmt.Sprintf("/lockstep/adopt?slot=%d&epoch=301&forced=true&at_risk=allow", annSlot), "")
		east.epoch = 301
		east.do("damaged", 20, "try")
		east.exec("DELETE FROM lockstep_entry WHERE gid = 'damaged'")
		for gid, want := range map[string]int{"dropped": http.StatusOK, "damaged": http.StatusUnprocessableEntity} {
			request := httptest.NewRequest(http.MethodPost, "/lockstep/settle?branch_id=01&op=cancel&trans_type=tcc&gid="+gid, strings.NewReader("{}"))
			request.Header.Set(barrier.HeaderSlot, fmt.Sprint(barrier.SlotOf(gid)))
			request.Header.Set(barrier.HeaderEpoch, "301")
			request.Header.Set(barrier.HeaderAccountSlot, fmt.Sprint(annSlot))
			request.Header.Set(barrier.HeaderAccountEpoch, "301")
			answer := httptest.NewRecorder()
			if east.handler.ServeHTTP(answer, request); answer.Code != want {
				t.Errorf("%s: %d %s", gid, answer.Code, answer.Body)
			}
		}
		east.want(980, 20, 0)
	})
}
