package replicated

import (
	"context"
	"time"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/wholebatch"
)

// This file finds the calls that may repeat a posting. Only those are checked for lost rows, unless Table.CheckEveryPosting is set.
//
// Every confirm and apply names the time at which its transaction began. That time is fixed before the decision, and serves only
// as a label that all senders share. It is never compared with a clock.
//  1. A posted entry's changedMillis is at least its label, and a copy to another region carries it along.
//  2. Every posting but a first delivery raises the record's Revision to at least its label: a confirm at a former home,
//     a takeover, a settlement, a repair, a recovery, and a copy. A first delivery with a higher label has therefore not been posted here.
//  3. A gid has two labels only if a failover has lost its first record. The coordinator marks those deliveries as resent; see posting.DeliveryOf.
//     At the home, the tries and confirms of the second run have Lockstep-Rerun.
//  4. Only one coordinator of a region sends a first delivery; see record.Event.IsNew.
//  5. An apply without a label proves nothing, and is always checked.
//  6. A confirm's first attempt has no mark, and may arrive after its retry. A retry or a repair therefore raises Revision to its
//     label plus retryLead. A client's hold is checked if Revision is that far above its confirm's label.
//
// The record is checksummed and is read anyway, and every release preserves its Revision.

// maxLabel leaves Revision room to rise, whatever time a call names.
const maxLabel = 1 << 52

// retryLead keeps a second label in Revision, because older releases cannot read a compact record with another field.
// Any value is safe. A lower one checks more slow confirms, and a higher one checks more first deliveries after a retry.
const retryLead = int64(10 * time.Minute / time.Millisecond)

// origin says where a posting comes from.
type origin struct {
	// BegunBy is at least the label of the entry's transaction. It is 0 if an older release has sent the entry.
	BegunBy int64 `json:"begun_by,omitempty"`
	// isFirstDelivery means that replication sends it, and has not done so before.
	isFirstDelivery bool
	// isRetry means that a confirm's first attempt may still arrive. A takeover needs no such mark, because its epoch stops that attempt.
	isRetry bool
	// mayRepeat means that the account's state may include the posting, although no entry says so.
	mayRepeat bool
}

func originOf(call *barrier.Call) origin {
	return origin{
		BegunBy:         call.BegunMillis,
		isFirstDelivery: call.Apply && !isMarkedAsRepeat(call),
		isRetry:         call.Rerun && !call.Apply || call.Repair,
	}
}

// label returns a value that is at least the label of a posting, whether it is stored or arrives.
func (e entry) label() int64 { return min(max(e.BegunBy, e.changedMillis), maxLabel) }

// forCopy returns a stored entry as it is sent to another region.
func (e entry) forCopy() entry {
	e.BegunBy = e.label()
	return e
}

// markRepeats sets mayRepeat in wanted. It also treats a first delivery as resent if its account may have the posting.
func (b *batch) markRepeats(calls []wholebatch.Call, wanted []entry) {
	for i, call := range calls {
		e := wanted[i]
		a := b.accounts[e.Account]
		if a == nil || call.Op == barrier.OpCancel || call.Restore {
			continue
		}
		isOvertaken := e.label() <= a.Revision
		if e.isFirstDelivery && e.BegunBy > 0 && isOvertaken {
			call.Resent = true
		}
		stored, found := b.entries[e.key()]
		switch {
		case b.store.checksAlways(call.Call) && (stored.State == pending || !call.Repair && (!found || stored.damaged)):
			wanted[i].mayRepeat = true
		case !found:
			wanted[i].mayRepeat = mayRepeatWithoutEntry(call.Call)
		case stored.State == pending && !stored.damaged && call.Op == barrier.OpConfirm:
			mayFollowRetry := stored.ByClient && e.BegunBy > 0 && e.label()+retryLead <= a.Revision
			wanted[i].mayRepeat = mayFollowRetry || mayRepeatHeld(call.Call, stored, isOvertaken)
		}
	}
}

// checksAlways applies Table.CheckEveryPosting. A try needs no check, because its hold is checked when it is posted.
func (s *store) checksAlways(call *barrier.Call) bool {
	return s.checkEveryPosting && call.Op == barrier.OpConfirm
}

// mayRepeatWithoutEntry leaves out repairs, which read the history themselves and are never deferred.
func mayRepeatWithoutEntry(call *barrier.Call) bool {
	if !call.Apply {
		return call.Rerun
	}
	return call.Resent || !call.Repair && call.BegunMillis == 0
}

// mayRepeatHeld reports whether a confirm or an apply must make up for a try that could not say that it may be a repeat.
// Those are the tries of clients and of older coordinators.
func mayRepeatHeld(call *barrier.Call, hold entry, isOvertaken bool) bool {
	if call.BegunMillis == 0 { // An older coordinator marks no repeated confirm. A slot in its first epoch has lost no record.
		return call.Apply || hold.ByClient && call.Fence.Given() || call.Fence.Epoch >= 2*barrier.RegionsFrom
	}
	return hold.ByClient && (call.Rerun || call.Repair || call.Resent && isOvertaken)
}

func (a *account) mark(label int64) { a.Revision = max(a.Revision, label) }

// notePosting follows the addition of an entry to Posted.
func (a *account) notePosting(e entry) {
	if e.isRetry {
		a.mark(e.label() + retryLead)
	} else if !e.isFirstDelivery {
		a.mark(e.label())
	}
	if e.BegunBy > 0 {
		a.labelled += e.fingerprint()
	}
}

// markEntries follows a repair that has added the local entries to Posted all at once.
func (a *account) markEntries(ctx context.Context) error {
	return a.eachEntry(ctx, posted, func(e entry) { a.mark(e.label()) })
}

// noteUnlabelled precedes the write of a record. An older release sends no labels, so the present time stands in for them.
func (a *account) noteUnlabelled() {
	if a.Posted != a.stored.Posted+a.labelled {
		a.mark(time.Now().Add(clockMargin).UnixMilli() + retryLead)
	}
}
