package replicated_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/barrier"
)

func TestAFenceRefusesADeposedHoldersApplyButNotReplication(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, east, _ *site) {
		east.ok("POST", "/lockstep/fence", fmt.Sprintf(`[{"slot":%d,"epoch":202}]`, barrier.SlotOf("{t}")))
		for epoch, want := range map[int64]error{101: barrier.ErrStale, 202: nil, 1: nil} {
			call := east.identity(fmt.Sprint("{t}", epoch), "apply")
			call.Fence.Epoch, call.Resent = epoch, true
			if err := east.p.Call(t.Context(), "/spend/apply", call, payload(1)); !errors.Is(err, want) {
				t.Errorf("epoch %d: %v", epoch, err)
			}
		}
	})
}
