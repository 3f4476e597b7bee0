package place

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
)

func TestARecordIsKeptWhileItsOwnerNeedsIt(t *testing.T) {
	original := &record.Tx{State: txn.State{Mode: txn.ModeTCC, Branches: []txn.Branch{{ID: "1", Confirm: "http://seats/confirm"}}}}
	for name, c := range map[string]struct {
		id            txn.BranchID
		endsAtRead    int
		stopped, kept bool
	}{
		"the call fails":            {id: "1", kept: true},
		"the call ends soon":        {id: "1", endsAtRead: 3},
		"an operator stopped it":    {id: "1", stopped: true},
		"the record lacks a branch": {id: "2"},
	} {
		synctest.Test(t, func(t *testing.T) {
			b, reads := txn.Branch{ID: c.id, Confirm: txn.SettlePath, Two: txn.OpState{Status: txn.OpPending, LastError: "down"}}, 0
			err := awaitOwner(t.Context(), original, func(context.Context, engine.Request) (engine.Reply, error) {
				if reads++; reads == c.endsAtRead {
					b.Two.Status = txn.OpDone
				}
				return engine.Reply{State: txn.State{Stopped: c.stopped, Branches: []txn.Branch{b}}}, nil
			})
			if (err != nil) != c.kept || c.kept && !strings.Contains(err.Error(), "down") {
				t.Errorf("%s: %v", name, err)
			}
		})
	}
}
