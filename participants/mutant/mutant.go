// Package mutant breaks participants on purpose, so that the chaos suite can show that it would notice. Built without the
// tag chaos, nothing is ever broken, and nothing of it is in the program: On is a constant there.
package mutant

// The mutants, as LOCKSTEP_MUTANT names them.
const (
	// NoBarrierOnConfirm runs confirms without their barrier's row.
	NoBarrierOnConfirm = "no-barrier-on-confirm"
	// NoEmptyCancelRow answers a cancel without a try, and leaves no row that would block a late one.
	NoEmptyCancelRow = "no-empty-cancel-row"
	// NoFencing takes calls of epochs that have ended.
	NoFencing = "no-fencing"
	// SkipBalanceCheck lets wallets and buyers be debited beyond what they have.
	SkipBalanceCheck = "skip-balance-check"
	// RepairNotIdempotent adds to an account's counters what a finding says that they lack, once for each time that it is asked.
	RepairNotIdempotent = "repair-not-idempotent"
	// WrongSign credits the copies of accounts that are to be debited, and the other way round.
	WrongSign = "wrong-sign"
	// FloatRounding posts amounts to the counters in whole pairs of the minor unit.
	FloatRounding = "float-rounding"
	// CancelWithoutBarrier runs cancels without their barrier's row.
	CancelWithoutBarrier = "cancel-without-barrier"
	// NoSuspensionCheck takes a try that comes after its cancel.
	NoSuspensionCheck = "no-suspension-check"
	// CapForgetsDebits holds each debit of a lost region's account against the cap by itself, as if there had been none before.
	CapForgetsDebits = "cap-forgets-debits"
	// CancelIgnoresOutcome takes the cancel of a posted branch for an empty one, if the branch's barrier rows are replaced.
	CancelIgnoresOutcome = "cancel-ignores-outcome"
	// RepeatIgnoresOutcome runs a repeated call of such a branch as a new one, if its entry is lost.
	RepeatIgnoresOutcome = "repeat-ignores-outcome"
	// AckBeforeFsync answers before what it has written to SQLite is on the disk.
	AckBeforeFsync = "ack-before-fsync"
)

// The mutants of the payment service. docs/reference/guarantees.md names a test that catches each.
const (
	// RegionalRetry gives an operation's later attempts regional durability.
	RegionalRetry = "regional-retry"
	// TrustOperatorsAbort starts another attempt after an operator's abort, although a failed region may have committed the first.
	TrustOperatorsAbort = "trust-operators-abort"
	// IgnoreKeyBinding accepts an idempotency key with another body.
	IgnoreKeyBinding = "ignore-key-binding"
	// RefundBeyondPayment lets an order's refunds exceed its payment.
	RefundBeyondPayment = "refund-beyond-payment"
	// RefundWithoutDebit refunds a payment whose debit was lost with a region's disks.
	RefundWithoutDebit = "refund-without-debit"
	// IgnoreLostRefunds refunds an order that has lost an earlier refund with a region's disks.
	IgnoreLostRefunds = "ignore-lost-refunds"
	// ReceiptIsPayment reports an order as paid that has only the receipt of a lost or aborted commit.
	ReceiptIsPayment = "receipt-is-payment"
	// ReplayPostsNothing reports a replay as done once the coordinator knows the commit.
	ReplayPostsNothing = "replay-posts-nothing"
	// BookBeforeDurable books a payment that only one region has.
	BookBeforeDurable = "book-before-durable"
	// BookWithoutBatches books in a region that lacks some of the merchant's earlier batches.
	BookWithoutBatches = "book-without-batches"
	// SettleBookInDoubt pays out a book that has a version written twice.
	SettleBookInDoubt = "settle-book-in-doubt"
	// IgnoreChannelClaims takes a balance payment for an order that a channel payment holds.
	IgnoreChannelClaims = "ignore-channel-claims"
	// SecondChannelWhileUnknown tries another channel while the first one's order is not closed yet.
	SecondChannelWhileUnknown = "second-channel-while-unknown"
	// TrustAlteredRows does not compare an account's index columns with its state.
	TrustAlteredRows = "trust-altered-rows"
	// TrustRestoredDatabase accepts a participant's database that lacks commits which it has acknowledged.
	TrustRestoredDatabase = "trust-restored-database"
)
