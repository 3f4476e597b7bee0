package replicated

import (
	"context"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/repeat"
)

// This file keeps the record's Revision at or above the label of every posting. That is repeat.Facts.HighestLabel.
//
// A posted entry's changedMillis is at least its label, and a copy to another region carries it along. Every posting raises Revision
// to its label. The record is checksummed and is read anyway, and every release preserves its Revision.

// clockMargin allows for the difference between this machine's clock and the coordinators'.
const clockMargin = time.Minute

// label returns a value that is at least the label of a posting, whether it is stored or arrives.
func (e entry) label() int64 { return min(max(e.BegunBy, e.changedMillis), repeat.MaxLabel) }

// forCopy returns a stored entry as it is sent to another region.
func (e entry) forCopy() entry {
	e.BegunBy = e.label()
	return e
}

func (a *account) mark(label int64) { a.Revision = max(a.Revision, label) }

// notePosting follows the addition of an entry to Posted.
func (a *account) notePosting(e entry) {
	a.mark(e.label())
	fingerprint := e.fingerprint()
	if e.BegunBy > 0 {
		a.labelled += fingerprint
	}
	if set := a.sets[a.id]; set != nil {
		set.expected = append(set.expected, fingerprint)
	}
}

// markEntries follows a repair that has added the local entries to Posted all at once.
func (a *account) markEntries(ctx context.Context) error {
	return a.eachEntry(ctx, posted, func(e entry) { a.mark(e.label()) })
}

// noteUnlabelled precedes the write of a record. An older release sends no labels, so the present time stands in for them.
func (a *account) noteUnlabelled() {
	if a.Posted != a.stored.Posted+a.labelled {
		a.mark(time.Now().Add(clockMargin).UnixMilli())
	}
}
