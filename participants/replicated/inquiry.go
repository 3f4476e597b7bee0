package replicated

import (
	"context"
	"database/sql"
	"fmt"
	"log/slog"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/repeat"
)

// This file asks repeat.Decide about one branch, reads the facts that it needs, and carries out the verdicts that move no money.

// inquiry is the question whether an account has posted a branch.
type inquiry struct {
	delivery repeat.Delivery
	// want is the entry that the delivery describes.
	want  entry
	facts repeat.Facts
	// call is nil for a settlement and a copy.
	call *barrier.Call
	// deferral is the error of a call that must wait for a background read.
	deferral error
}

// inquire notes the account's facts. The batch's later postings leave them valid, because those have their entries in the batch.
func (a *account) inquire(d repeat.Delivery, call *barrier.Call, want entry) *inquiry {
	return &inquiry{delivery: d, call: call, want: want, facts: repeat.Facts{
		Fingerprint:        want.fingerprint(),
		HighestLabel:       a.Revision,
		IsSmall:            a.isSmall(),
		HasCompacted:       a.Folds > 0 && a.store.history != nil,
		ChecksEveryPosting: a.store.checkEveryPosting,
	}}
}

// isSmall reports whether all of the account's entries can be read for each batch.
func (a *account) isSmall() bool { return a.uncompacted().Count <= a.store.limits.small }

// uncompacted returns the postings that should have an entry.
func (a *account) uncompacted() repeat.Loss {
	return repeat.Loss{Sum: a.Posted - a.Folded, Count: a.Postings - a.Folds}
}

// ask updates the facts that an earlier call of the batch may have changed, and returns the verdict. It reads nothing.
func (a *account) ask(q *inquiry) repeat.Verdict {
	stored := a.entries[q.want.key()]
	q.facts.Entry = stored.asFact()
	q.facts.IsClientsHold = q.facts.Entry == repeat.Held && stored.ByClient
	q.facts.IsStopped, q.facts.IsClosed = a.Unverified, a.Closed
	if lost, isRead := a.losses[a.id]; isRead {
		q.facts.History = repeat.History{Source: repeat.Fresh, Lost: lost}
	}
	return repeat.Decide(q.delivery, q.facts)
}

func (e entry) asFact() repeat.Entry {
	switch {
	case e.damaged:
		return repeat.Altered
	case e.State == pending:
		return repeat.Held
	case e.State == posted:
		return repeat.Posted
	case e.State == voided && e.folded:
		return repeat.VoidedAndCompacted
	case e.State == voided:
		return repeat.Voided
	}
	return repeat.Missing
}

// findHold is find, and also answers repeat.NeedLostHold.
func (a *account) findHold(ctx context.Context, q *inquiry) (entry, error) {
	found, err := a.find(ctx, q.want)
	hasPendingEntry := a.entries[q.want.key()].asFact() == repeat.Held
	q.facts.LostHold = repeat.AnswerOf(found.State == pending && !hasPendingEntry)
	return found, err
}

// decide reads facts until there is a verdict. It returns a verdict that stops the account as an error.
func (a *account) decide(ctx context.Context, q *inquiry) (repeat.Verdict, error) {
	for {
		var isTrue bool
		var err error
		switch verdict := a.ask(q); verdict {
		case repeat.NeedLostHold:
			_, err = a.findHold(ctx, q)
		case repeat.NeedHome:
			err = a.readHome(ctx, q)
		case repeat.NeedMemory: // A memory describes the record before the batch's changes; see readFacts.
			q.facts.Memory.LacksBranch = repeat.No
		case repeat.NeedHistory, repeat.NeedFreshHistory:
			err = a.readLoss(ctx)
		case repeat.NeedCompaction:
			q.facts.Compaction, err = a.readCompaction(ctx, q.want.Gid)
		case repeat.NeedCompactedBehindHold:
			isTrue, err = a.isAnyCompacted(ctx, q.want.key())
			q.facts.CompactedBehindHold = repeat.AnswerOf(isTrue)
		case repeat.NeedRecovering:
			isTrue, err = a.isRecovering(ctx)
			q.facts.IsRecovering = repeat.AnswerOf(isTrue)
		case repeat.NeedGroup:
			isTrue, err = a.isGroupDamaged(ctx, q.want, q.delivery.MayWaitForCount())
			q.facts.GroupIsDamaged = repeat.AnswerOf(isTrue)
		default:
			return verdict, a.stopFor(verdict, q.want)
		}
		if err != nil {
			return "", err
		}
	}
}

func (a *account) readHome(ctx context.Context, q *inquiry) error {
	isHome, _, err := a.isHome(ctx, q.call)
	q.facts.IsHome = repeat.AnswerOf(isHome)
	return err
}

// readLoss reads all posted entries, however many there are.
func (a *account) readLoss(ctx context.Context) error {
	lost := a.uncompacted()
	if err := a.eachEntry(ctx, posted, func(e entry) { lost = lost.Without(e.fingerprint()) }); err != nil {
		return err
	}
	a.losses[a.id] = lost
	return nil
}

func (a *account) isRecovering(ctx context.Context) (bool, error) {
	isRecovering, err := a.store.barrier.Recovering(ctx, a.tx)
	if err != nil {
		return false, databaseError{fmt.Errorf("read whether the database is recovering: %w", err)}
	}
	return isRecovering, nil
}

// stopFor returns the error that stops the account, or nil if the verdict is no stop.
func (a *account) stopFor(verdict repeat.Verdict, e entry) error {
	switch verdict {
	case repeat.StopForLostEntries:
		a.sets[a.id].forgetRead() // An operator may restore the entries before the call is repeated.
		return a.unproven(fmt.Errorf("the set of posted entries of account %q %w", a.id, errDamaged), nil)
	case repeat.StopForLostOutcome:
		s, id := a.store, a.store.hashID(e.Gid)
		cause := fmt.Errorf("branch %s of %s may be posted and compacted at account %q; restore the rows of lockstep_outcome whose id starts with %q. That table %w",
			e.Branch, e.Gid, a.id, id[:1], errDamaged)
		return a.unproven(cause, func(ctx context.Context, tx *sql.Tx) error {
			return s.addTallies(ctx, tx, tallies{lostGroupID(id[0]): {}})
		})
	case repeat.StopForSecondHold:
		return a.unproven(fmt.Errorf("%w: branch %s of %s was posted and compacted, possibly for another request. Account %q keeps its hold and takes no tries; "+
			"check the other branches, and then run `lockstep tx end --void`", barrier.ErrContradiction, e.Branch, e.Gid, a.id), nil)
	}
	return nil
}

// errUnexpected fails a call whose verdict belongs to another kind of delivery.
func errUnexpected(verdict repeat.Verdict, e entry) error {
	return fmt.Errorf("branch %s of %s has the unexpected verdict %q; nothing has changed", e.Branch, e.Gid, verdict)
}

// restoreEntry carries out repeat.RestoreEntry and repeat.RestoreUnproven. found is the result of find. If that is a hold,
// the hold is released, and its row becomes the lost entry.
func (a *account) restoreEntry(ctx context.Context, verdict repeat.Verdict, found, want entry) error {
	if found.State == pending {
		// The row may be an old version of the lost entry, whose hold the state no longer has.
		if err := a.verifyEntries(ctx, pending); err != nil {
			return err
		}
		if err := a.transition(found, pending, voided); err != nil {
			return err
		}
	}
	want.State, want.hold, want.damaged = found.State, found.hold, found.damaged
	a.putEntry(want, posted)
	a.Unverified = verdict == repeat.RestoreUnproven
	if lost, isRead := a.losses[a.id]; isRead {
		a.losses[a.id] = lost.Without(want.fingerprint())
	}
	a.sets[a.id].forgetRead()
	return nil
}

// warnOfUncheckedReruns runs at the start, because such a rerun looks like any new transaction when it arrives.
func (s *store) warnOfUncheckedReruns() {
	if !s.checkEveryPosting {
		slog.Warn("if Lockstep's rows are deleted by SQL, an account with a long or compacted history can post a forgotten gid again. "+
			"Set Table.CheckEveryPosting or --check-every-posting to prevent that", "table", s.name)
	}
}
