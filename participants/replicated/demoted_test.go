package replicated_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/region/storecheck"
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

func TestARecoveryDemotesSeveralSlotsAndReplacesOnlyTheirEvidence(t *testing.T) {
	withHistory(t, func(t *testing.T, east, _ *site) {
		other := (annSlot + 1) % barrier.SlotCount
		east.ok("POST", "/lockstep/homes", fmt.Sprintf(`[{"slot":%d,"epoch":101,"here":true}]`, other))
		c := east.register("east")
		c.branch(200, "held", 10, "try")
		c.store(storecheck.Request{Do: storecheck.DoBegin, Identity: storecheck.Identity{ID: "east", Generation: 2}})
		for _, epoch := range []int64{202, 202, 302} {
			for _, isHome := range []bool{true, false} {
				homes := []storecheck.Home{{Slot: annSlot, Epoch: epoch, Here: isHome}, {Slot: other, Epoch: epoch, Here: isHome}}
				c.store(storecheck.Request{Do: storecheck.DoHomes, Homes: homes})
			}
		}
		evidence, holds := east.count(east.barrierTable("lockstep_released")+" WHERE let_go = 1"), east.count("lockstep_entry")
		if evidence != 4 || holds != 0 {
			t.Errorf("%d rows of evidence and %d holds, want 4 and 0", evidence, holds)
		}
	})
}
