package place

import (
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/registry"
)

func TestAHoldIsCancelledOnlyIfNoCommitCanIncludeIt(t *testing.T) {
	table := registry.NewTable([]registry.Participant{{Name: "p"}, {Name: "q"}})
	now := time.Now()
	branch := func(id txn.BranchID, base, account string) []txn.Branch {
		return []txn.Branch{{ID: id, Confirm: base + "/b/confirm", Account: account}}
	}
	own, other := branch("1", "lockstep://p", "ann"), branch("2", "lockstep://p", "ann")
	for name, c := range map[string]struct {
		state              txn.State
		age                time.Duration
		isTrimmed, isAdded bool
		want               strayAction
	}{
		"its own open transaction":      {state: txn.State{Phase: txn.PhasePrepared, Branches: own}, want: leaveHold},
		"not registered yet":            {state: txn.State{Phase: txn.PhasePrepared}, want: awaitTransaction},
		"registered for someone else":   {state: txn.State{Phase: txn.PhaseAborting, Branches: branch("1", "lockstep://p", "eve")}, want: awaitTransaction},
		"not begun yet":                 {want: awaitTransaction},
		"never begun":                   {age: time.Minute, want: abortUnknown},
		"from a backup":                 {age: 2 * time.Hour, want: leaveHold},
		"added by SQL":                  {age: time.Minute, isAdded: true, want: leaveHold},
		"aborted without it":            {state: txn.State{Phase: txn.PhaseAborted, Branches: other}, want: cancelHold},
		"tried after its abort":         {state: txn.State{Phase: txn.PhaseAborted, Branches: own, FinishedAt: 1}, want: cancelHold},
		"its cancel was lost":           {state: txn.State{Phase: txn.PhaseAborted, Branches: own, FinishedAt: now.UnixMilli() + 1}, want: leaveHold},
		"committed without it":          {state: txn.State{Phase: txn.PhaseCommitted, Branches: other}, want: cancelHold},
		"committed at another service":  {state: txn.State{Phase: txn.PhaseCommitted, Branches: branch("1", "lockstep://q", "ann")}, want: cancelHold},
		"committed for another account": {state: txn.State{Phase: txn.PhaseCommitted, Branches: branch("1", "lockstep://p", "eve")}, want: leaveHold},
		"committed at another address":  {state: txn.State{Phase: txn.PhaseCommitted, Branches: branch("1", "http://alias", "ann")}, want: leaveHold},
		"only the outcome is kept":      {state: txn.State{Phase: txn.PhaseCommitted}, isTrimmed: true, want: leaveHold},
		"rebuilt after a failover":      {state: txn.State{Phase: txn.PhaseCommitted, Branches: other, Labels: map[string]string{txn.RebuiltLabel: "true"}}, want: leaveHold},
	} {
		hold := listedHold{BranchKey: protocol.BranchKey{Gid: "g", Branch: "1"}, Account: "ann", SinceMillis: now.Add(-c.age).UnixMilli(), Tried: !c.isAdded}
		if got := judgeStray(table, "p", hold, &engine.Reply{State: c.state, Trimmed: c.isTrimmed}, now); got != c.want {
			t.Errorf("%s: action %d, want %d", name, got, c.want)
		}
	}
}
