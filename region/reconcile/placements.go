package reconcile

import (
	"fmt"

	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/findings"
	"github.com/lockstep-tx/lockstep/region/registry"
)

// This file compares shared and pinned participants. They have no replicas, so only decisions and barrier rows are compared.

// judgeBarrier compares a decision with the barrier rows in the region that has the data of account slot n.
// It proposes no repair: a missing row does not prove that the participant's own tables lack the effect.
func (r *Scanner) judgeBarrier(region string, p *registry.Participant, n int, a *asked, in *protocol.Inspected) *Finding {
	confirmed := in.Confirmed()
	_, cancelled := in.Ops["cancel"]
	agrees := confirmed && !cancelled
	if !a.tx.Commit {
		agrees = !confirmed && (cancelled || !in.Tried())
	}
	if agrees || in.Forgotten || p.DataRegion(n, r.Owners[n], r.RegionName) != region {
		return nil
	}
	f := &Finding{Class: RowMissing, Region: region, Participant: p.Name, Gid: a.tx.Gid, Branch: a.b.ID, Slot: a.tx.Slot, Account: a.b.Account,
		Text: fmt.Sprintf("the decision is %s, but the barrier has these rows: %s; check the participant's data", findings.DecisionName(a.tx.Commit), rowNames(in.Ops))}
	findings.SetDifferences(f, barrierDifferences(a.tx.Commit, in.Ops)...)
	if confirmed && cancelled {
		f.Class = BothApplied
	} else if confirmed || cancelled {
		f.Class = StatusFlipped
	}
	return f
}
