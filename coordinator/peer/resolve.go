package peer

import (
	"github.com/lockstep-tx/lockstep/coordinator/peer/peerpb"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
)

// This file forwards the decision of a transaction in doubt.

func encodeResolve(out *peerpb.DoRequest, e txn.Resolve) {
	if e.Restored == nil {
		out.Event = &peerpb.DoRequest_Resolve{Resolve: &peerpb.Resolve{Commit: e.Commit, Reason: e.Reason, ByOperator: e.ByOperator}}
		return
	}
	restore := &peerpb.Restore{Reason: e.Reason}
	for i := range e.Restored.Branches {
		restore.Branches = append(restore.Branches, record.BranchToPB(&e.Restored.Branches[i]))
	}
	out.Event = &peerpb.DoRequest_Restore{Restore: restore}
}

func decodeRestore(in *peerpb.Restore) (txn.Resolve, error) {
	e := txn.Resolve{Commit: true, Reason: in.GetReason(), ByOperator: true, Restored: &txn.Restored{}}
	for _, b := range in.GetBranches() {
		if err := checkAlone(b); err != nil {
			return e, err
		}
		e.Restored.Branches = append(e.Restored.Branches, record.BranchFromPB(b))
	}
	return e, nil
}
