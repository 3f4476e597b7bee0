package record

import (
	"bytes"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/txn"
)

func TestACorrectionLeavesTheDecisionsBytesAlone(t *testing.T) {
	tx := &Tx{State: txn.State{Gid: "g", Mode: txn.ModeTCC, Phase: txn.PhaseCommitting, Stopped: true, DecidedAt: 1,
		Branches: []txn.Branch{{ID: "moved", Confirm: "typo"}, {ID: "void", Confirm: "gone"}}}}
	decided, err := encodeClosed(&tx.State)
	if err != nil {
		t.Fatal(err)
	}
	if tx.State, _, err = txn.Step(tx.State, txn.Correct{At: 2, Addresses: map[txn.BranchID]string{"moved": "right", "void": ""}}); err != nil {
		t.Fatal(err)
	}
	raw, err := tx.EncodeReply()
	if err != nil {
		t.Fatal(err)
	}
	read, err := Decode(raw)
	if err != nil {
		t.Fatal(err)
	}
	if s := &read.State; !bytes.Equal(read.Closed, decided) || s.SecondURL(0) != "right" || s.IsVoid(0) || !s.IsVoid(1) || s.Branches[1].Replaced != "gone" || s.Stopped {
		t.Errorf("%+v", s)
	}
}
