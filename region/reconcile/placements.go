package reconcile

import (
	"fmt"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/region/registry"
)

// This file compares shared and pinned participants. They have no replicas, so only decisions and barrier rows are compared.

// barrierOnly reports whether a participant is declared shared or pinned and exposes its barrier rows in a region.
func barrierOnly(p *registry.Participant, region string) bool {
	return (p.Placement == registry.Shared || p.Placement == registry.Pinned) && p.Can != nil && p.Can.Tries && strings.HasPrefix(p.Endpoints[region], "http")
}

// inspectable returns the endpoints of all participants whose branches can be compared with decisions in a region.
func (r *Reconciler) inspectable(region string) map[string]string {
	out := r.participants(region)
	for _, p := range r.Table.Databases() {
		if barrierOnly(&p, region) && !slices.Contains(r.Excluded, p.Name) {
			out[p.Name] = strings.TrimSuffix(p.Endpoints[region], "/")
		}
	}
	return out
}

// judgeBarrier compares a decision with the barrier rows in the region that has the data of account slot n.
// It proposes no repair: a missing row does not prove that the participant's own tables lack the effect.
func (r *Reconciler) judgeBarrier(region string, p *registry.Participant, n int, a *asked, in *inspected) *Finding {
	confirmed := in.Confirmed()
	_, cancelled := in.Ops["cancel"]
	agrees := confirmed && !cancelled
	if !a.tx.Commit {
		agrees = !confirmed && (cancelled || !in.Tried())
	}
	if agrees || in.Forgotten || p.DataRegion(n, r.Owners[n], r.name) != region {
		return nil
	}
	f := &Finding{Class: RowMissing, Region: region, Participant: p.Name, Gid: a.tx.Gid, Branch: a.b.ID, Slot: a.tx.Slot, Account: a.b.Account,
		Text: fmt.Sprintf("the decision is %s, but the barrier has these rows: %s; check the participant's data", word(a.tx.Commit), rowNames(in.Ops))}
	f.differs(barrierDifferences(a.tx.Commit, in.Ops)...)
	if confirmed && cancelled {
		f.Class = BothApplied
	} else if confirmed || cancelled {
		f.Class = StatusFlipped
	}
	return f
}
