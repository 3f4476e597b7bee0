package repeat

// Verdict is what the caller of Decide must do.
type Verdict string

// These verdicts end the decision. Only Proceed moves the branch's money.
const (
	// Proceed holds or posts the branch, as the delivery asks.
	Proceed Verdict = "proceed"

	// AlreadyAnswered, AlreadyPosted and AlreadyHeld acknowledge a repeat. AlreadyAnswered needs no usable account.
	AlreadyAnswered Verdict = "already answered"
	AlreadyPosted   Verdict = "already posted"
	AlreadyHeld     Verdict = "already held"

	// Cancelled and NotTried fail the call.
	Cancelled Verdict = "cancelled"
	NotTried  Verdict = "not tried"

	// RestoreHold writes the pending entry of a hold that the account has.
	RestoreHold Verdict = "restore the hold's entry"
	// RestoreEntry writes the posted entry of a posting that the account has, releases a second hold, and resumes the account.
	RestoreEntry Verdict = "restore the entry"
	// RestoreUnproven writes the posted entry without its money, and stops the account.
	RestoreUnproven Verdict = "restore the entry without proof"

	// These fail the call, and stop the account. A stopped account takes no tries, and drift scans list it.
	StopForLostEntries Verdict = "stop: several entries are lost"
	StopForLostOutcome Verdict = "stop: an outcome is lost"
	StopForSecondHold  Verdict = "stop: a compacted posting is held again"
)

// These verdicts ask for the fact of the same name. The caller adds it, and calls Decide again.
const (
	NeedLostHold Verdict = "need Facts.LostHold"
	NeedHome     Verdict = "need Facts.IsHome"
	NeedMemory   Verdict = "need Facts.Memory"
	// NeedHistory accepts any Source. NeedFreshHistory does not accept Cached.
	NeedHistory             Verdict = "need Facts.History"
	NeedFreshHistory        Verdict = "need a fresh Facts.History"
	NeedCompaction          Verdict = "need Facts.Compaction"
	NeedCompactedBehindHold Verdict = "need Facts.CompactedBehindHold"
	NeedRecovering          Verdict = "need Facts.IsRecovering"
	NeedGroup               Verdict = "need Facts.GroupIsDamaged"
)
