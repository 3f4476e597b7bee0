package settlement

import (
	"fmt"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/txn"
)

func TestAHandBackSendsOnlyTheMessagesThatTheOwnerLacks(t *testing.T) {
	message := func(id txn.BranchID, payload string) txn.Branch {
		return txn.Branch{ID: id, Message: true, Confirm: "http://hook", Payload: []byte(payload)}
	}
	lost := txn.State{Branches: []txn.Branch{message("known", "a"), message("altered", "b"), message("unknown", "a")}}
	for phase, want := range map[txn.Phase]string{txn.PhaseCommitting: "[altered unknown]", txn.PhaseAborted: "[known altered unknown]"} {
		owner := txn.State{Phase: phase, Branches: []txn.Branch{message("known", "a"), message("altered", "a")}}
		var sent []txn.BranchID
		for _, b := range withoutMessagesOf(&owner, &lost).Branches {
			sent = append(sent, b.ID)
		}
		if fmt.Sprint(sent) != want {
			t.Errorf("if the owner is %s, it sends %v, want %s", phase, sent, want)
		}
	}
}
