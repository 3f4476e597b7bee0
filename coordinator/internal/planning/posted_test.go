package planning

import (
	"errors"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/registry"
)

func TestARepeatWaitsUnlessItHasRegisteredEveryPostedBranch(t *testing.T) {
	s := &txn.State{Branches: []txn.Branch{{ID: "01"}}}
	for posted, mustWait := range map[string]bool{"01": false, "02": true} {
		h := &home{participant: &registry.Participant{Name: "points"}, branches: []int{0},
			answer: protocol.CommitAnswer{Branches: []protocol.HoldReport{{Verdict: protocol.HoldMatches}}, Posted: []string{posted}}}
		err := judgeHolds(s, []*home{h}, true)
		if _, aborts := errors.AsType[unconfirmableError](err); aborts || (err != nil) != mustWait {
			t.Errorf("with branch %s posted: %v", posted, err)
		}
	}
}
