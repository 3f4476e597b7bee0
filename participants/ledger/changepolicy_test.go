package ledger_test

import (
	"fmt"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/barrier"
)

func TestAChangedPolicyKeepsItsCountersAndCannotOutliveTheRecovery(t *testing.T) {
	onSurvivor(t, func(s *survivor) {
		slots := func(epoch int) string {
			return fmt.Sprintf(`"slots":[{"slot":%d,"epoch":%d}]`, barrier.SlotOf("ann"), epoch)
		}
		change := func(epoch int, risk string, limit int) {
			s.ok("POST", "/lockstep/policy", fmt.Sprintf(`{%s,"risk":%q,"cap":%d}`, slots(epoch), risk, limit))
		}
		s.wallet("ann", 1000)
		s.homes(lost, false, "ann")
		s.adopt("ann", "at_risk=block")
		change(lost, "allow", 0)
		s.want(409, "account_at_risk", "/pay", "g1", "try", "ann", 1, taken)
		change(taken, "limit", 50)
		s.adopt("ann", "at_risk=block") // A repeated adoption changes nothing.
		s.want(200, "", "/pay", "g2", "try", "ann", 40, taken)
		change(taken, "block", 0)
		s.want(409, "account_at_risk", "/pay", "g3", "try", "ann", 1, taken)
		s.want(200, "", "/pay", "g2", "confirm", "ann", 40, taken)
		change(taken, "limit", 60)
		s.want(409, "account_at_risk", "/pay", "g4", "try", "ann", 21, taken)
		s.want(200, "", "/pay", "g5", "try", "ann", 20, taken)
		if status, body := s.ask("POST", "/lockstep/policy", "{"+slots(taken)+"}", nil); status != 400 {
			s.t.Errorf("an empty policy: %d %s", status, body)
		}
		s.ok("POST", "/lockstep/risk", "{"+slots(taken)+"}")
		change(taken, "block", 0)
		s.want(200, "", "/pay", "g6", "try", "ann", 100, taken)
		s.sound()
	})
}
