package repeat

// Facts are what is known of a branch and of its account, under the account's lock.
type Facts struct {
	// Fingerprint is the hash of the branch's identity and amount.
	Fingerprint int64
	// HasOutcome means that an outcome line stands for the barrier rows of the branch's posting.
	HasOutcome bool
	Entry      Entry
	// IsClientsHold means that Entry is Held, and that a client has sent the try itself.
	IsClientsHold bool

	// HighestLabel is at least the label of every posting of the account.
	HighestLabel int64
	// IsSmall means that one bounded read covers the account's entries.
	IsSmall bool
	// HasCompacted means that some of the account's postings are compacted.
	HasCompacted bool
	// IsClosed means that a closing branch was posted. The postings of a closed account are compacted at any age.
	IsClosed bool
	// IsStopped means that the account's record is marked as unverified.
	IsStopped bool
	// ChecksEveryPosting is the setting of the account's table.
	ChecksEveryPosting bool

	// The remaining facts may cost a statement. Each has its zero value until Decide has asked for it.

	// LostHold says whether the record's holds exceed the pending entries by exactly this branch.
	LostHold Answer
	// IsHome says whether this region is the account's home.
	IsHome     Answer
	Memory     Memory
	History    History
	Compaction Compaction
	// CompactedBehindHold says whether the branch, which is held, also has the outcome of a compacted posting.
	CompactedBehindHold Answer
	// IsRecovering says whether the database is copying its data back from another region.
	IsRecovering Answer
	// GroupIsDamaged says whether the group of outcome rows that would have the branch differs from its tally.
	GroupIsDamaged Answer
}

// Entry is the state of the branch's entry.
type Entry uint8

// The states of an entry. Posted includes a compacted posting, whose outcome line stands for the entry.
const (
	Missing Entry = iota
	Altered
	Held
	Posted
	Voided
	VoidedAndCompacted
)

// Answer is a fact that may not have been read yet.
type Answer uint8

// The values of an Answer.
const (
	Unread Answer = iota
	No
	Yes
)

// AnswerOf returns Yes or No.
func AnswerOf(isTrue bool) Answer {
	if isTrue {
		return Yes
	}
	return No
}

// Memory is what the process remembers of the account's postings.
type Memory struct {
	// LacksBranch is Yes if the remembered postings add up to the locked record, and the branch is not among them.
	LacksBranch Answer
	// The process remembers every posting if IsComplete, and otherwise every posting whose label is above Floor.
	IsComplete bool
	Floor      int64
}

// History is the result of comparing the account's record with its posted entries.
type History struct {
	Source Source
	Lost   Loss
}

// Source says when the entries were read.
type Source uint8

// The sources of a History.
const (
	NotRead Source = iota
	// Cached is an earlier read, which has not found the branch. Every posting since then is known, and none is the branch.
	Cached
	// Fresh is a read under the present lock.
	Fresh
	// TooLong means that a copy has no time to read the entries.
	TooLong
)

// Loss is the number and the fingerprint sum of the postings that a record includes, and that have no intact entry.
type Loss struct{ Sum, Count int64 }

// Without returns the loss after the entry with a fingerprint is found or restored.
func (l Loss) Without(fingerprint int64) Loss { return Loss{l.Sum - fingerprint, l.Count - 1} }

// Compaction describes the outcomes of the compacted postings.
type Compaction struct {
	IsRead bool
	// Cutoff is a Unix time in milliseconds before which every compacted branch ended. It is unknown after an older release's compaction.
	Cutoff    int64
	HasCutoff bool
	// GroupIsEmpty and GroupIsLarge describe the tally of the group that would have the branch. A large group is too slow to count in a call.
	GroupIsEmpty, GroupIsLarge bool
}
