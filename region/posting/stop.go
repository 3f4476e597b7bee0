package posting

import (
	"errors"
	"slices"

	"github.com/lockstep-tx/lockstep/region/protocol"
)

// Reason says why a branch is not sent, or why sending it has not reached the goal.
type Reason string

// The reasons.
const (
	Unproven Reason = "its account has lost several entries, so nothing proves whether the balance includes it; " +
		"the account takes no new holds until lockstep drift run has repaired it"
	Cleaned        Reason = "its barrier rows have been cleaned, so nothing proves whether it has run"
	EntryLost      Reason = "the barrier has ended it, but the ledger has not; run lockstep drift run"
	Cancelled      Reason = "it is cancelled"
	Confirmed      Reason = "it is confirmed"
	Contradicted   Reason = "it is both posted and cancelled"
	OtherPlan      Reason = "it was posted with another plan than this record has, so the other branches would not balance"
	NoAddress      Reason = "the address of one of its operations is unknown"
	NotHome        Reason = "only its account's home takes a cancel"
	ClientDriven   Reason = "only its client can run it again"
	Uninspectable  Reason = "it is not at a registered participant that serves " + protocol.Inspect
	NotReopened    Reason = "the participant cannot remove its cancel"
	StillMissing   Reason = "it is still missing, although the participant has acknowledged it"
	StillCancelled Reason = "it is still cancelled, although the participant has acknowledged it"
)

// NeedsOperator reports whether neither a repeat nor a drift repair can remove the reason.
func (r Reason) NeedsOperator() bool {
	return !slices.Contains([]Reason{"", Unproven, EntryLost, StillMissing, StillCancelled}, r)
}

// IsDoubt reports whether the branch may or may not have been posted. The caller lists such a case for the operator.
func (r Reason) IsDoubt() bool { return r == Unproven || r == Cleaned }

// Stop is the error of a record that has not reached its goal for a Reason.
type Stop struct {
	Reason Reason
	Record *Record
}

func (s *Stop) Error() string { return s.Record.String() + ": " + string(s.Reason) }

// ReasonOf returns the reason of the first *Stop in err, or "".
func ReasonOf(err error) Reason {
	if stop, ok := errors.AsType[*Stop](err); ok {
		return stop.Reason
	}
	return ""
}
