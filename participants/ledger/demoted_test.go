package ledger_test

import (
	"encoding/json"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/region/protocol"
)

func TestACancelEndsATryWhoseHoldADemotionDropped(t *testing.T) {
	onSurvivor(t, func(s *survivor) {
		s.wallet("ann", 1000)
		s.homes(101, true, "ann")
		s.want(200, "", "/pay", "by-name", "try", "ann", 10, 101)
		s.want(200, "", "/pay", "by-record", "try", "ann", 10, 101)
		s.want(200, "", "/pay", "repeated", "try", "ann", 7, 101)
		s.homes(lost, false, "ann")
		s.adopt("ann", "at_risk=allow")

		s.settle(422, "by-name", "confirm", "ann", taken)
		s.settle(200, "by-name", "cancel", "ann", taken)
		s.want(200, "", "/pay", "by-record", "cancel", "ann", 10, taken)
		s.want(200, "", "/pay", "repeated", "try", "ann", 7, taken)
		if posted, held := s.balance("ann"); posted != 1000 || held != 7 {
			s.t.Errorf("posted %d, held %d", posted, held)
		}
		s.sound()
	})
}

func TestADroppedHoldIsNotConfirmableUntilItIsRecreated(t *testing.T) {
	onSurvivor(t, func(s *survivor) {
		wantVerdict := func(want protocol.HoldReport) {
			s.t.Helper()
			query, err := json.Marshal(protocol.CommitQuery{Gid: "g", Branches: []protocol.QueriedBranch{
				{ID: "01", Path: "/pay/confirm", Slot: barrier.SlotOf("ann"), Payload: []byte(`{"account":"ann","amount":700,"currency":"CNY"}`)}}})
			s.must(s.t, err)
			var answer protocol.CommitAnswer
			s.must(s.t, json.Unmarshal([]byte(s.ok("POST", protocol.Confirmable, string(query))), &answer))
			if got := answer.Branches[0]; got.Verdict != want.Verdict {
				s.t.Errorf("got %+v, want %s", got, want.Verdict)
			}
		}
		s.wallet("ann", 1000)
		s.homes(101, true, "ann")
		s.want(200, "", "/pay", "g", "try", "ann", 700, 101)
		s.homes(lost, false, "ann")
		s.adopt("ann", "at_risk=allow")
		wantVerdict(protocol.HoldReport{Verdict: protocol.HoldMissing})
		s.want(200, "", "/pay", "g", "hold", "ann", 700, taken)
		wantVerdict(protocol.HoldReport{Verdict: protocol.HoldMatches})
		s.want(409, "", "/pay", "other", "try", "ann", 700, taken)
	})
}
