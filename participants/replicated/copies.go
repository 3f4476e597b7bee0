package replicated

import (
	"cmp"
	"context"
	"slices"

	"github.com/lockstep-tx/lockstep/participants/internal/outcome"
	"github.com/lockstep-tx/lockstep/participants/internal/repeat"
)

// This file adds another region's entries to an account, in a handover or a recovery.

// readCopyLosses reads the history of the accounts that are about to get postings for which they have no entry.
// It must precede the batch's changes. A handover cannot wait for a long history, so it leaves out the largest accounts.
func (b *batch) readCopyLosses(ctx context.Context, copies []entry) error {
	ids := accountsOf(slices.DeleteFunc(slices.Clone(copies), func(e entry) bool {
		here := b.entries[e.key()]
		hasRow := here.State != absent && !here.damaged && !here.folded
		return hasRow || e.State != posted || b.accounts[e.Account] == nil
	}))
	size := func(id string) int64 { return b.accounts[id].uncompacted().Count }
	slices.SortFunc(ids, func(x, y string) int { return cmp.Compare(size(x), size(y)) })
	var fitting []string
	for _, id := range ids {
		if b.entriesRead+size(id) > b.store.limits.inCall {
			break
		}
		b.entriesRead += size(id)
		fitting = append(fitting, id)
	}
	_, err := b.readLosses(ctx, fitting)
	return err
}

// receiveCopy holds or posts another region's entry. If the branch had already ended here, it returns that state.
func (a *account) receiveCopy(ctx context.Context, e entry) (ended string, _ error) {
	delivery := repeat.CopiedHold()
	if e.State == posted {
		delivery = repeat.CopiedPosting()
	}
	q := a.inquire(delivery, nil, e)
	q.facts.History.Source = repeat.TooLong // ask replaces it if readCopyLosses has read the account.
	local, err := a.findHold(ctx, q)
	if err != nil {
		return absent, err
	}
	q.facts.HasOutcome = local.State == absent && a.outcomes[outcome.Key(e.key())].ReplacesRows()
	verdict, err := a.decide(ctx, q)
	if err != nil {
		return absent, err
	}
	switch verdict {
	case repeat.Proceed:
		return absent, a.move(local, e.State)
	case repeat.AlreadyAnswered, repeat.AlreadyPosted:
		return posted, nil
	case repeat.AlreadyHeld:
		return absent, nil
	case repeat.RestoreHold:
		a.putEntry(local, pending)
		return absent, nil
	case repeat.RestoreEntry, repeat.RestoreUnproven:
		return absent, a.restoreEntry(ctx, verdict, local, e)
	case repeat.Cancelled:
		if e.State == posted {
			return absent, errCannotEnd(local)
		}
		return voided, nil
	}
	return absent, errUnexpected(verdict, e)
}
