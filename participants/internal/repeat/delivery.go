package repeat

import "github.com/lockstep-tx/lockstep/participants/barrier"

// MaxLabel leaves an account's revision room to rise, whatever time a call names.
const MaxLabel = 1 << 52

// kind is the way in which a branch reaches an account.
type kind uint8

const (
	// try and confirm come from the transaction's coordinator. A client may send the try itself.
	try kind = iota
	confirm
	// hold and apply come from the transaction's record, in replication, a takeover or a repair. An apply needs no hold.
	hold
	apply
	// settlement confirms a hold by its name, because the transaction's record is lost.
	settlement
	// copiedHold and copiedPosting are entries of another region, in a handover or a recovery.
	copiedHold
	copiedPosting
)

// Delivery is a request to hold or post one branch, with everything that its sender says about earlier attempts. It is immutable.
type Delivery struct {
	kind kind
	// label is the Unix time in milliseconds at which the transaction began. It is 0 for a client and for an older coordinator.
	label int64
	// isResent, isRerun, isRepair and isRestore are the marks of barrier.Call.
	isResent, isRerun, isRepair, isRestore bool
	// isFenced means that the call has an epoch. slotHasMoved means that this epoch is not the first of the transaction's slot.
	isFenced, slotHasMoved bool
	// wasTried means that the barrier has the row of the branch's try.
	wasTried bool
}

// Of returns the delivery of a try, hold, confirm or apply that has passed the barrier.
func Of(call *barrier.Call) Delivery {
	d := Delivery{
		label:    min(call.BegunMillis, MaxLabel),
		isResent: call.Resent, isRerun: call.Rerun, isRepair: call.Repair, isRestore: call.Restore,
		isFenced: call.Fence.Given(), slotHasMoved: call.Fence.Epoch >= 2*barrier.RegionsFrom,
		wasTried: call.Tried(),
	}
	switch {
	case call.Op == barrier.OpTry && call.Apply:
		d.kind = hold
	case call.Op == barrier.OpTry:
		d.kind = try
	case call.Apply:
		d.kind = apply
	default:
		d.kind = confirm
	}
	return d
}

// Settlement returns the delivery of a confirm that names only its branch.
func Settlement() Delivery { return Delivery{kind: settlement} }

// CopiedHold returns the delivery of another region's pending entry.
func CopiedHold() Delivery { return Delivery{kind: copiedHold} }

// CopiedPosting returns the delivery of another region's posted entry.
func CopiedPosting() Delivery { return Delivery{kind: copiedPosting} }

// Label returns the time at which the transaction began, or 0. A posting must raise Facts.HighestLabel to at least this value.
func (d Delivery) Label() int64 { return d.label }

// MayWaitForCount reports whether the call may be deferred while NeedGroup is answered in the background. A repair never is.
func (d Delivery) MayWaitForCount() bool { return !d.repairs() }

// MayBeEcho reports whether the delivery is of the kind that usually follows a confirm at the account's home.
func (d Delivery) MayBeEcho() bool { return d.kind == apply && d.isResent && !d.isRestore }

func (d Delivery) holds() bool { return d.kind == try || d.kind == hold || d.kind == copiedHold }

func (d Delivery) posts() bool { return !d.holds() }

func (d Delivery) isCopy() bool { return d.kind == copiedHold || d.kind == copiedPosting }

func (d Delivery) needsHold() bool { return d.kind == confirm || d.kind == settlement }

func (d Delivery) repairs() bool { return d.isRepair || d.isRestore }

// isMarked reports whether the sender says that the branch may have been delivered before.
func (d Delivery) isMarked() bool {
	return d.isResent || d.isRerun || d.repairs() || d.kind == settlement || d.isCopy()
}
