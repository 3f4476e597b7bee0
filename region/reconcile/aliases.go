package reconcile

import (
	"context"
	"time"

	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/compare"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/findings"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/messages"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/remote"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/repair"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/schedule"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/serve"
)

// These types are documented in the packages that define them.
type (
	AccountPass    = compare.AccountPass
	Comparison     = findings.Comparison
	Decision       = findings.Decision
	Class          = findings.Class
	Status         = findings.Status
	Finding        = findings.Finding
	Unsent         = messages.Unsent
	OutboxAnswer   = messages.OutboxAnswer
	RowAnswer      = messages.RowAnswer
	Finished       = messages.Finished
	FinishedBranch = messages.FinishedBranch
	HeadAnswer     = messages.HeadAnswer
	FinishedAnswer = messages.FinishedAnswer
	Span           = messages.Span
	SinceAnswer    = messages.SinceAnswer
	UnreadableRow  = messages.UnreadableRow
	Asker          = remote.Asker
	Baseline       = schedule.Baseline
	StoredSums     = schedule.StoredSums
	Due            = schedule.Due
	Checkpoint     = schedule.Checkpoint
	Memory         = schedule.Memory
	Sweep          = schedule.Sweep
	Topic          = serve.Topic
	Served         = serve.Served
)

// The classes and statuses of findings, operators' decisions, and a checkpoint's clock margin.
const (
	Accept            = findings.Accept
	Confirm           = findings.Confirm
	Cancel            = findings.Cancel
	Again             = findings.Again
	LostConfirm       = findings.LostConfirm
	LostCancel        = findings.LostCancel
	ConfirmTwice      = findings.ConfirmTwice
	CancelTwice       = findings.CancelTwice
	BothApplied       = findings.BothApplied
	AmountAltered     = findings.AmountAltered
	LegAltered        = findings.LegAltered
	WrongAccount      = findings.WrongAccount
	PhantomEntry      = findings.PhantomEntry
	PhantomHold       = findings.PhantomHold
	RowMissing        = findings.RowMissing
	EffectMissing     = findings.EffectMissing
	NeverTried        = findings.NeverTried
	TxMissing         = findings.TxMissing
	StatusFlipped     = findings.StatusFlipped
	EventMissing      = findings.EventMissing
	AppliedTwice      = findings.AppliedTwice
	Overwritten       = findings.Overwritten
	Stale             = findings.Stale
	RecordAltered     = findings.RecordAltered
	SetBack           = findings.SetBack
	Unpublished       = findings.Unpublished
	Compensating      = findings.Compensating
	UnitSwapped       = findings.UnitSwapped
	ChainsDiffer      = findings.ChainsDiffer
	SettlementMissing = findings.SettlementMissing
	NotCompared       = findings.NotCompared
	Unreplicated      = findings.Unreplicated
	Invariant         = findings.Invariant
	Open              = findings.Open
	Repaired          = findings.Repaired
	Quarantined       = findings.Quarantined
	Accepted          = findings.Accepted
	FutureMargin      = schedule.FutureMargin
)

// ErrRefused means that a repair was not done, and would be refused again on the same facts.
var ErrRefused = remote.ErrRefused

// Save stores findings.
func Save(ctx context.Context, a *arbiter.Arbiter, found []Finding, at time.Time) (saved []Finding, err error) {
	return findings.Save(ctx, a, found, at)
}

// WatchFindings calls changed at once, and after the findings have changed, until ctx ends.
func WatchFindings(ctx context.Context, a *arbiter.Arbiter, changed func()) {
	findings.WatchFindings(ctx, a, changed)
}

// List reads all findings.
func List(ctx context.Context, a *arbiter.Arbiter) ([]Finding, error) { return findings.List(ctx, a) }

// CloseJournalSetBack closes the findings that a region's journal was restored from a backup (D21).
func CloseJournalSetBack(ctx context.Context, a *arbiter.Arbiter, region string, at time.Time) error {
	return findings.CloseJournalSetBack(ctx, a, region, at)
}

// Refusal is for the errors of an Asker: Is says by it what the status that a region has answered means.
func Refusal(status int, target error) bool { return remote.Refusal(status, target) }

// RejectedValue returns the participant's remedy if a repair has failed with protocol.CauseRejectedValue, and otherwise "".
func RejectedValue(err error) string { return repair.RejectedValue(err) }

// Plan sorts the findings that have a repair into the order in which they are repaired.
func Plan(all []Finding) []Finding { return repair.Plan(all) }

// LoadCheckpoint reads how far was looked; To is 0 where nobody has.
func LoadCheckpoint(ctx context.Context, a *arbiter.Arbiter) (Checkpoint, error) {
	return schedule.LoadCheckpoint(ctx, a)
}

// LoadNamedCheckpoint is LoadCheckpoint for the watches with that Name.
func LoadNamedCheckpoint(ctx context.Context, a *arbiter.Arbiter, name string) (Checkpoint, error) {
	return schedule.LoadNamedCheckpoint(ctx, a, name)
}

// ResetCheckpoint has the next watch begin at a time (unix ms): what finished before it and was not looked at is not looked at.
func ResetCheckpoint(ctx context.Context, a *arbiter.Arbiter, to int64) error {
	return schedule.ResetCheckpoint(ctx, a, to)
}
