package planning

import (
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// The client has repeated its begin after a failover. The failed region has an undecided record with an earlier branch.
func TestOnlyABalancedCommitSupersedesTheFailedRegionsBranches(t *testing.T) {
	type holds = map[string]protocol.HoldReport
	debit, credit := branchAt("debit", "lockstep://r/spend"), branchAt("credit", "lockstep://r/earn")
	balanced := holds{"debit": held("-30"), "credit": held("30")}
	for name, c := range map[string]struct {
		branches            []txn.Branch
		holds               holds
		commits, supersedes bool
	}{
		"no branches":         {},
		"balanced":            {[]txn.Branch{debit, credit}, balanced, true, true},
		"nothing is declared": {[]txn.Branch{credit}, holds{"credit": held("")}, true, false},
		"a plain participant": {[]txn.Branch{debit, credit, branchAt("1", "http://plain/b")}, balanced, true, false},
	} {
		f := newReplicatedFixture(t)
		f.holds = c.holds
		f.owners[slot.Of("g")].Lost = 1
		f.store(c.branches...)
		commit := commitEvent
		commit.Recovering = true
		if err := f.send(commit); f.state.Phase.Commit() != c.commits || hasCode(err, txn.CodeInDoubt) == c.commits {
			t.Errorf("%s: it is %s: %v", name, f.state.Phase, err)
		}
		if got := f.state.Supersedes(&txn.State{Phase: txn.PhasePrepared}); got != c.supersedes {
			t.Errorf("%s: it supersedes an undecided record: %t", name, got)
		}
		if f.state.Supersedes(&txn.State{Phase: txn.PhaseCommitting, Branches: append(c.branches, branchAt("fee", "lockstep://r/earn"))}) {
			t.Errorf("%s: it supersedes a commit of which it is a part", name)
		}
	}
}
