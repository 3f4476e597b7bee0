package replicated

import (
	"context"
	"log/slog"
	"time"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/wholebatch"
)

// This file finds the calls that may repeat a posting. An account with a long or compacted history checks only those for lost rows,
// unless Table.CheckEveryPosting is set.
//
// Every confirm and apply names the time at which its transaction began. That time is fixed before the decision, and serves only
// as a label that all senders share. It is never compared with a clock.
//  1. A posted entry's changedMillis is at least its label, and a copy to another region carries it along.
//  2. Every posting raises the record's Revision to at least its label. A call with a higher label has therefore not been posted
//     under that label, whoever sends it. Any other call is checked, unless the account's recent postings exclude it.
//  3. A gid has two labels only if a failover has lost its first record. The coordinator marks those deliveries as resent; see posting.DeliveryOf.
//     At the home, the tries and confirms of the second run have Lockstep-Rerun.
//  4. An older release records no labels. So every sender also marks the calls that may follow another, and those are always checked.
//  5. An apply without a label proves nothing, and is always checked.
//
// The record is checksummed and is read anyway, and every release preserves its Revision.

// maxLabel leaves Revision room to rise, whatever time a call names.
const maxLabel = 1 << 52

// origin says where a posting comes from.
type origin struct {
	// BegunBy is at least the label of the entry's transaction. It is 0 if an older release has sent the entry.
	BegunBy int64 `json:"begun_by,omitempty"`
	// isFirstDelivery means that replication sends it, and has not done so before.
	isFirstDelivery bool
	// isFirstConfirm is the same for the coordinator's confirm.
	isFirstConfirm bool
	// mayRepeat means that the account's state may include the posting, although no entry says so.
	mayRepeat bool
}

func originOf(call *barrier.Call) origin {
	return origin{BegunBy: call.BegunMillis, isFirstDelivery: call.Apply && !isMarkedAsRepeat(call), isFirstConfirm: !call.Apply && !call.Rerun && !call.Repair}
}

// label returns a value that is at least the label of a posting, whether it is stored or arrives.
func (e entry) label() int64 { return min(max(e.BegunBy, e.changedMillis), maxLabel) }

// forCopy returns a stored entry as it is sent to another region.
func (e entry) forCopy() entry {
	e.BegunBy = e.label()
	return e
}

// markRepeats sets mayRepeat in wanted. It also treats a first delivery as resent if its account may have the posting.
func (b *batch) markRepeats(ctx context.Context, calls []wholebatch.Call, wanted []entry) error {
	for i, call := range calls {
		e := wanted[i]
		a := b.accounts[e.Account]
		if a == nil || call.Op == barrier.OpCancel || call.Restore {
			continue
		}
		isOvertaken, err := a.mayHavePosted(ctx, e)
		if err != nil {
			return err
		}
		if e.isFirstDelivery && isOvertaken {
			call.Resent = true
		}
		stored, found := b.entries[e.key()]
		switch {
		case a.checksAlways(call.Op) && (stored.State == pending || !call.Repair && (!found || stored.damaged)):
			wanted[i].mayRepeat = true
		case !found:
			wanted[i].mayRepeat = isOvertaken && !call.Apply || mayRepeatWithoutEntry(call.Call)
		case stored.damaged:
			wanted[i].mayRepeat = isOvertaken && !call.Apply
		case stored.State == pending && call.Op == barrier.OpConfirm:
			wanted[i].mayRepeat = isOvertaken || mayRepeatHeld(call.Call, stored)
		}
	}
	return nil
}

// mayHavePosted reports whether the account may have posted an entry under its label. It must precede the batch's changes.
// A try has no label, but starts following the postings, so that they cover its confirm.
func (a *account) mayHavePosted(ctx context.Context, e entry) (bool, error) {
	isOvertaken := e.BegunBy > 0 && e.label() <= a.Revision
	if a.isQuickToCheck() {
		return isOvertaken, nil
	}
	recent, err := a.followPostings(ctx, isOvertaken)
	if err != nil {
		return false, err
	}
	return isOvertaken && !recent.excludes(a, e), nil
}

// isQuickToCheck reports whether one bounded read covers the account's whole history.
func (a *account) isQuickToCheck() bool { return a.isSmall() && a.Folds == 0 }

// checksAlways reports whether even an unmarked call is checked. A try needs no check, because its hold is checked when it is posted.
func (a *account) checksAlways(op string) bool {
	return op == barrier.OpConfirm && (a.store.checkEveryPosting || a.isQuickToCheck())
}

// warnOfUncheckedReruns runs at the start, because such a rerun looks like any new transaction when it arrives.
func (s *store) warnOfUncheckedReruns() {
	if !s.checkEveryPosting {
		slog.Warn("if Lockstep's rows are deleted by SQL, an account with a long or compacted history can post a forgotten gid again. "+
			"Set Table.CheckEveryPosting or --check-every-posting to prevent that", "table", s.name)
	}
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
func mayRepeatHeld(call *barrier.Call, hold entry) bool {
	if call.BegunMillis == 0 { // An older coordinator marks no repeated confirm. A slot in its first epoch has lost no record.
		return call.Apply || hold.ByClient && call.Fence.Given() || call.Fence.Epoch >= 2*barrier.RegionsFrom
	}
	return hold.ByClient && (call.Rerun || call.Repair)
}

func (a *account) mark(label int64) { a.Revision = max(a.Revision, label) }

// notePosting follows the addition of an entry to Posted.
func (a *account) notePosting(e entry) {
	a.mark(e.label())
	fingerprint := e.fingerprint()
	a.store.smallSets.add(a, fingerprint)
	if e.BegunBy > 0 {
		a.labelled += fingerprint
	}
	if set := a.sets[a.id]; set != nil {
		set.expected = append(set.expected, fingerprint)
	}
	if r := a.recent[a.id]; r != nil {
		r.set.expected = append(r.set.expected, fingerprint)
	}
}

// markEntries follows a repair that has added the local entries to Posted all at once.
func (a *account) markEntries(ctx context.Context) error {
	return a.eachEntry(ctx, posted, func(e entry) { a.mark(e.label()) })
}

// noteUnlabelled precedes the write of a record. An older release sends no labels, so the present time stands in for them.
func (a *account) noteUnlabelled() {
	if a.Posted != a.stored.Posted+a.labelled {
		a.mark(time.Now().Add(clockMargin).UnixMilli())
	}
}
