package replicated

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/region/history"
)

// This file writes a page of ended branches to a replica; see catchup.go. The calls of a slot wait while it is locked, and with
// them their whole batches, so only the slots that get rows are locked.

// writePage returns the slots whose digests differ.
func (s *store) writePage(ctx context.Context, in history.Write) (differing []int, err error) {
	if err := barrier.CheckID("source", in.Source, maxNameBytes); err != nil {
		return nil, err
	}
	content, err := decodePage(in.Page)
	if err != nil {
		return nil, err
	}
	var digests map[int]slotDigest
	err = s.inSnapshot(ctx, func(tx *sql.Tx) (err error) {
		if content.Entries, _, err = s.missingHere(ctx, tx, content.Entries); err != nil || !in.Rehearse || !in.Page.Last {
			return err
		}
		digests, err = s.rehearse(ctx, tx, in.Slots, content.Entries)
		return err
	})
	if err != nil {
		return nil, err
	}
	if in.Rehearse {
		content.Entries = nil
		content.Released = nil
	}
	content.Rows = rowsFor(content.Rows, content.Entries)
	err = s.barrier.AtReplica(ctx, slices.Collect(maps.Keys(content.Rows)), func(tx *sql.Tx) (err error) {
		if err := s.writeEnded(ctx, tx, content); err != nil {
			return err
		}
		if !in.Rehearse {
			if digests, err = s.readDigests(ctx, tx, in.Slots); err != nil {
				return err
			}
		}
		differing, err = s.acknowledge(ctx, tx, in, content, digests)
		return err
	})
	return differing, err
}

// acknowledge stores a page's receipts, and returns the slots whose digests differ. A concurrent page may replace them with older
// ones, which only repeats work.
func (s *store) acknowledge(ctx context.Context, tx *sql.Tx, in history.Write, content pageContent, digests map[int]slotDigest) (differing []int, _ error) {
	receipts, err := s.readReceipts(ctx, tx, in.Source, in.Slots)
	if err != nil {
		return nil, err
	}
	for _, slot := range in.Slots {
		r := receipts[slot]
		if r.Row < in.Page.From {
			return nil, fmt.Errorf("%w: slot %d has the rows up to %d, but the page starts after %d", barrier.ErrOngoing, slot, r.Row, in.Page.From)
		}
		if in.Page.From == 0 || in.Page.Through.Row >= r.Row {
			r.Cursor = in.Page.Through
		}
		want, counted := content.Digests[slot]
		if in.Compared || counted && digests[slot].counts > 0 && reduce(digests[slot].settled) == want {
			// An altered, higher epoch must not survive, or the slot could never be adopted.
			r.released = cmp.Or(content.Released[slot], r.released)
		} else {
			differing = append(differing, slot)
		}
		receipts[slot] = r
	}
	return differing, s.writeReceipts(ctx, tx, in.Source, receipts)
}

// missingHere returns the postings that have not ended here, and the local entries.
func (s *store) missingHere(ctx context.Context, tx *sql.Tx, postings []entry) ([]entry, map[barrier.BranchKey]entry, error) {
	local, err := s.entries(ctx, tx, keysOf(postings))
	if err != nil {
		return nil, nil, fmt.Errorf("read the entries of %d branches: %w", len(postings), err)
	}
	return slices.DeleteFunc(slices.Clone(postings), func(e entry) bool {
		here := local[e.key()]
		return here.damaged || here.State == posted || here.State == voided && !here.folded
	}), local, nil
}

// rehearse returns the slots' digests as they would be with some postings. tx reads one snapshot.
func (s *store) rehearse(ctx context.Context, tx *sql.Tx, slots []int, postings []entry) (map[int]slotDigest, error) {
	ids, b := accountsOf(postings), s.newBatch(tx)
	records, err := s.readRecords(ctx, tx, ids, "")
	if err != nil {
		return nil, err
	}
	if err := b.loadFrom(ctx, ids, records, s.initial != ""); err != nil {
		return nil, err
	}
	for _, e := range postings {
		if b.failures[e.Account] != nil { // The digests will differ.
			continue
		}
		if err := errors.Join(s.CheckPayload(e.Handler, barrier.OpConfirm, []byte(e.Payload)), b.accounts[e.Account].transition(e, absent, posted)); err != nil {
			return nil, fmt.Errorf("branch %s of %s: %w", e.Branch, e.Gid, err)
		}
	}
	digests, err := s.readDigests(ctx, tx, slots)
	if err != nil {
		return nil, err
	}
	for _, a := range b.accounts {
		a.noteChange(digests, a.record)
	}
	return digests, nil
}

// rowsFor leaves out the confirms of other postings, and the slots that then have no rows.
func rowsFor(bySlot map[int][]barrier.Row, postings []entry) map[int][]barrier.Row {
	wanted, kept := map[barrier.BranchKey]bool{}, map[int][]barrier.Row{}
	for _, e := range postings {
		wanted[e.key()] = true
	}
	for slot, rows := range bySlot {
		for _, r := range rows {
			if r.Op != barrier.OpConfirm || wanted[r.Key()] {
				kept[slot] = append(kept[slot], r)
			}
		}
	}
	return kept
}

// writeEnded writes a page's cancels, and the postings that are new here. A posting that its account cannot take is left out
// with its barrier row, so the digests differ and the comparison names the account.
func (s *store) writeEnded(ctx context.Context, tx *sql.Tx, content pageContent) error {
	postings, local, err := s.missingHere(ctx, tx, content.Entries)
	if err != nil {
		return err
	}
	b, err := s.loadOrOpen(ctx, tx, accountsOf(postings), content.Openings)
	if err != nil {
		return err
	}
	b.entries = local
	postings = slices.DeleteFunc(postings, func(e entry) bool { return b.failures[e.Account] != nil })
	fresh, err := s.barrier.WriteEnded(ctx, tx, rowsFor(content.Rows, postings))
	if err != nil {
		return err
	}
	isFresh := map[barrier.BranchKey]bool{}
	for _, r := range fresh {
		isFresh[r.Key()] = isFresh[r.Key()] || r.Op == barrier.OpConfirm
	}
	postings = slices.DeleteFunc(postings, func(e entry) bool { return !isFresh[e.key()] })
	if err := b.readHolds(ctx, nil, b.accountsWithoutEntry(postings)); err != nil {
		return err
	}
	if err := b.readCopyLosses(ctx, postings); err != nil {
		return err
	}
	for _, e := range postings {
		if err := s.CheckPayload(e.Handler, barrier.OpConfirm, []byte(e.Payload)); err != nil {
			return err
		}
		if err := b.change(e.Account, func(a *account) error { return a.postCopy(ctx, e) }); err != nil {
			return fmt.Errorf("post branch %s of %s to account %q: %w", e.Branch, e.Gid, e.Account, err)
		}
	}
	return b.write(ctx)
}

// loadOrOpen returns a batch with some accounts. It first opens those whose openings have not arrived.
func (s *store) loadOrOpen(ctx context.Context, tx *sql.Tx, ids []string, openings map[string]string) (*batch, error) {
	b := s.newBatch(tx)
	if err := b.load(ctx, ids, s.initial != ""); err != nil {
		return nil, err
	}
	for _, id := range ids {
		opening, known := openings[id]
		if !known || !unusable(b.failures[id]) {
			continue
		}
		err := s.receiveRecord(ctx, tx, id, new(newRecord(opening)))
		if err == nil {
			delete(b.failures, id)
			err = b.load(ctx, []string{id}, false)
		}
		if err != nil && !unusable(err) && !errors.Is(err, errUnknownField) {
			return nil, err
		}
	}
	return b, nil
}

// postCopy posts an entry that the account's home has posted.
func (a *account) postCopy(ctx context.Context, e entry) error {
	if a.row == "" {
		a.row = a.Current
	}
	e.State = posted
	_, err := a.receiveCopy(ctx, e)
	return err
}
