package ledger_test

import (
	"net/http"
	"testing"

	"github.com/lockstep-tx/lockstep/region/protocol"
)

func TestABlockStopsAnAccountWhoseSlotHasNeverMoved(t *testing.T) {
	onSurvivor(t, func(s *survivor) {
		s.wallet("ann", 1000)
		s.homes(101, true, "ann")
		s.want(http.StatusOK, "", "/pay", "before", "try", "ann", 1, 101)
		s.ok("POST", protocol.Repair, `{"do":"block","account":"ann","cause":"test"}`)
		s.want(http.StatusTooEarly, "account_blocked", "/pay", "debit", "try", "ann", 1, 101)
		s.want(http.StatusOK, "", "/receive", "credit", "try", "ann", 1, 101)
	})
}
