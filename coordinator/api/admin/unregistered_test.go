package admin

import (
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/txn"
)

func TestAStopIsSuggestedOnlyForABranchThatCannotHoldFunds(t *testing.T) {
	for name, c := range map[string]struct {
		try    string
		status txn.OpStatus
		stop   bool
	}{
		"all URLs are misspelled":       {"lockstep://walet/pay/try", txn.OpPending, true},
		"only the cancel is misspelled": {"lockstep://wallet/pay/try", txn.OpPending, false},
		"it was removed after the try":  {"lockstep://walet/pay/try", txn.OpDone, false},
		"the client has sent the try":   {"", txn.OpPending, false},
	} {
		stored := txn.Branch{Try: c.try}
		stored.One.Status, stored.Two.Status = c.status, txn.OpPending
		state := &txn.State{Gid: "g", Phase: txn.PhaseAborting, Branches: []txn.Branch{stored}}
		next := nextIfUnregistered(state, []Branch{{URL: "lockstep://walet/pay/cancel", Status: "calling", LastError: "no participant of that name"}})
		if next == "" || strings.HasPrefix(next, "lockstep tx stop") != c.stop {
			t.Errorf("%s: next is %q", name, next)
		}
	}
}
