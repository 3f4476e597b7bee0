package ledger_test

import (
	"testing"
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
