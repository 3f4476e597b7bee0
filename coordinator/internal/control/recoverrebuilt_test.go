package control

import (
	"strings"
	"testing"
)

func TestARebuiltCommitStopsARecoveryUnlessItsLogShowsThatItIsComplete(t *testing.T) {
	t.Parallel()
	payment := "{386}payments-" + strings.Repeat("0a", 16) + "-0"
	for _, c := range []struct {
		gid, participant string
		open, want       bool
	}{
		{payment, "payments", false, false},
		{payment, "payments", true, true},
		{payment, "gateway", true, false},
		{"{ann}transfer-7", "wallet", true, true},
		{"{ann}transfer-7", "wallet", false, true},
	} {
		if got := mayBeIncomplete(c.gid, c.participant, c.open); got != c.want {
			t.Errorf("%+v: got %t", c, got)
		}
	}
}
