package applier

import (
	"sync"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/posting"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file keeps a handover from marking first deliveries as resent. A replica reads its account's whole history for such a call.
//
// A transaction from before a handover is judged by the owners from before it. A coordinator that has not seen the handover yet
// sends the same call, so this adds no case for the participant. Whether an epoch began with a loss never changes afterwards.

// recentOwners has the last two active owners that this process has seen for each slot. It is safe for concurrent use.
type recentOwners struct {
	mu    sync.Mutex
	seen  *slot.Map
	slots [slot.Count]succession
}

type succession struct {
	previous, latest slot.Owner
	// sinceMillis is when latest was first seen. It only chooses between two safe calls.
	sinceMillis int64
}

func (r *recentOwners) observe(owners *slot.Map) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if owners == nil || owners == r.seen {
		return
	}
	r.seen = owners
	for n, owner := range owners {
		switch s := &r.slots[n]; {
		case owner.Forced():
			*s = succession{latest: owner}
		case owner.Status == slot.Active && owner.Epoch > s.latest.Epoch:
			next := succession{latest: owner, sinceMillis: time.Now().UnixMilli()}
			if owner.Epoch == s.latest.Epoch.Next(owner.Epoch.Region()) { // An epoch that was missed may have been a failover's.
				next.previous = s.latest
			}
			*s = next
		}
	}
}

// firstPurpose returns the purpose of the first attempt to deliver a branch in a region.
func (r *recentOwners) firstPurpose(owners *slot.Map, region string, branch *posting.Record) posting.Purpose {
	if owners == nil {
		return posting.Resend
	}
	r.observe(owners)
	r.mu.Lock()
	defer r.mu.Unlock()
	if owners[branch.AccountSlot].Region == region && !r.slots[branch.AccountSlot].arrivedAfter(branch) { // A home has had the confirm.
		return posting.Resend
	}
	return posting.DeliveryOf(branch.Tx, r.slots[branch.Slot].ownerFor(branch.Tx, owners[branch.Slot]))
}

// arrivedAfter reports whether a handover has moved the slot since a branch was confirmed.
func (s *succession) arrivedAfter(r *posting.Record) bool {
	return s.previous.Epoch != 0 && s.previous.Region != s.latest.Region && max(r.Tx.BegunAt, r.Branch.Two.DoneAt) <= s.sinceMillis
}

// ownerFor returns the owner of a transaction's epoch, if only a planned move has followed it. Otherwise it returns the present one.
func (s *succession) ownerFor(tx *txn.State, present slot.Owner) slot.Owner {
	switch {
	case present.Forced() || present.Epoch != s.latest.Epoch:
		return present
	case uint64(s.previous.Epoch) == tx.Epoch:
		return s.previous
	}
	return s.latest
}
