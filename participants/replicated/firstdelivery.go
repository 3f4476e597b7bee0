package replicated

import (
	"time"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/wholebatch"
)

// This file finds the first deliveries of replication that another sender may have overtaken. Only those are checked for lost rows.
//
// Every other posting raises its record's Revision to at least the time at which its transaction began: a confirm at a former home,
// a takeover, a settlement, a repair, a recovery, and a copy from another region. A transaction that began after the Revision has
// therefore not been posted here. The record is checksummed and is read anyway, and every release preserves its Revision.

// maxRevisionMillis leaves Revision room to rise, whatever time a call names.
const maxRevisionMillis = 1 << 52

// markOvertaken treats a first delivery as resent if its account may have the posting. An older coordinator sends no time.
func (b *batch) markOvertaken(calls []wholebatch.Call, wanted []entry) {
	for i, call := range calls {
		a := b.accounts[wanted[i].Account]
		if a != nil && call.Apply && !call.Repair && !call.Restore && call.BegunMillis > 0 && call.BegunMillis <= a.Revision {
			call.Resent = true
		}
	}
}

// noteApply follows a confirm or apply that has added to Posted. An apply in bulk raises Revision no further than it must,
// so that a retry does not cause checks of the transactions that follow it.
func (a *account) noteApply(call *barrier.Call, added int64) {
	if !call.Apply || added == 0 {
		return
	}
	if call.Resent || call.Repair || call.Restore {
		a.Revision = max(a.Revision, min(call.BegunMillis, maxRevisionMillis))
	}
	if !call.Repair && !call.Restore && (!call.Resent || call.BegunMillis > 0) {
		a.applied += added
	}
}

// noteOtherPostings precedes the write of a record. It covers every posting that noteApply has not, since those have begun by now.
func (a *account) noteOtherPostings() {
	if a.Posted != a.stored.Posted+a.applied {
		a.Revision = max(a.Revision, time.Now().Add(clockMargin).UnixMilli())
	}
}
