package core

// The data formats that change what a request does. A deployment switches to one only when every process can read it.
const (
	// StampFormat is the first that has stamps.
	StampFormat = 2
	// CompactFormat is the first with compact rows. It requires that a new field of account is omitted when it is empty.
	CompactFormat = 3
	// JoinedFormat is the first in which every process applies the risk rules and serves the branches of channel payments.
	JoinedFormat = 4
	// ExtendedFormat is the first with withdrawals, reservations that a channel sells, buyers that await a top-up, and Event.Returns.
	ExtendedFormat = 5
	// AuditedFormat is the first with authors, transfers, debts, and claims that sell no reservation.
	AuditedFormat = 6
)

// RequireFormat returns a problem unless the deployment has a data format. feature is the subject of its sentence.
func (snap Snapshot) RequireFormat(format int, field, feature string) error {
	switch {
	case snap.Format >= format:
		return nil
	case snap.Stale != nil:
		return snap.Stale
	}
	return InvalidProblem(field, "%s requires lockstep-participants payments with data format %d; upgrade every process, then run lockstep participant set NAME --upgrade-format", feature, format)
}
