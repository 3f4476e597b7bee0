package core

// The data formats that change what a request does. A deployment switches to one only when every process can read it.
const (
	// StampFormat is the first that has stamps.
	StampFormat = 2
	// CompactFormat is the first with compact rows. It requires that a new field of account is omitted when it is empty.
	CompactFormat = 3
	// JoinedFormat is the first in which every process applies the risk rules and serves the branches of channel payments.
	JoinedFormat = 4
)
