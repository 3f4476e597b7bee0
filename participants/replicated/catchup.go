package replicated

import (
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/bulk"
	"github.com/lockstep-tx/lockstep/participants/internal/outcome"
	"github.com/lockstep-tx/lockstep/region/history"
)

// This file copies ended branches from a slot's home to the replica that will take over. writepage.go has the replica's side.
//
// A live release has no history. Its target may adopt it only with a receipt, which it stores when it has written a last page
// that the source read after that release. No money is then lost or doubled, because:
//  1. The source accepts no try after the release, and its postings only grow. The page's digest therefore covers every posting
//     of the release. The target's digest equals it, or each differing account is blocked.
//  2. A copied posting and its apply each look for the other's barrier row or outcome, so whichever comes second changes nothing.
//  3. A late try of a posted branch finds that entry, or the outcome into which it was folded, and reserves nothing.
//  4. Replication carries no cancels, so the pages carry all of them, without a gap. A late try finds the cancel's barrier rows.

// pageContent is history.Page.Content.
type pageContent struct {
	Rows    map[int][]barrier.Row `json:"rows"`
	Entries []entry               `json:"entries"`
	// Openings has those entries' accounts, unless they open on use.
	Openings map[string]string `json:"openings,omitempty"`
	// Digests has the counted slots, and Released the epoch of each slot's last live release. Only a last page has them.
	Digests  map[int]int64 `json:"digests,omitempty"`
	Released map[int]int64 `json:"released,omitempty"`
	// Records has history.Read.Accounts. Only a last page has them.
	Records map[string]*record `json:"records,omitempty"`
}

func decodePage(page history.Page) (content pageContent, _ error) {
	if err := json.Unmarshal(page.Content, &content); err != nil {
		return content, fmt.Errorf("%w: page: %w", barrier.ErrInvalid, err)
	}
	return content, nil
}

// receipt is a row of lockstep_cursor.
type receipt struct {
	history.Cursor
	// released is the epoch of the release that this database may adopt.
	released int64
}

// ownRelease is the source of the receipt that a database stores for its own release, which it adopts if the move is undone.
const ownRelease = ""

// cursorBinding starts a stored anchor, and ties it to its row's key. To an older release the anchor is wrong, which repeats work.
func (s *store) cursorBinding(source string, slot int) string {
	return fmt.Sprintf("@%x", uint64(digest(s.name, source, slot)))
}

// cutBinding reports false for the anchor of an older release.
func cutBinding(stored string) (binding, anchor string, bound bool) {
	binding, anchor, _ = strings.Cut(stored, " ")
	return binding, anchor, strings.HasPrefix(binding, "@")
}

func (s *store) readReceipts(ctx context.Context, tx *sql.Tx, source string, slots []int) (map[int]receipt, error) {
	found := map[int]receipt{}
	query := "SELECT slot, row_id, anchor, released FROM lockstep_cursor WHERE participant = ? AND source = ? AND slot " + bulk.Keys
	err := bulk.Select(ctx, tx, s.history.cursors, query, []any{s.name, source}, slotKeys(slots), func(rows *sql.Rows) error {
		var slot int
		var r receipt
		err := rows.Scan(&slot, &r.Row, &r.Anchor, &r.released)
		if binding, anchor, bound := cutBinding(r.Anchor); bound && binding == s.cursorBinding(source, slot) {
			r.Anchor = anchor
		} else if bound { // The row belongs to another slot or source, so the catch-up starts over.
			r.Cursor = history.Cursor{}
		}
		found[slot] = r
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("read the cursors of %d slots: %w", len(slots), err)
	}
	return found, nil
}

func (s *store) writeReceipts(ctx context.Context, tx *sql.Tx, source string, receipts map[int]receipt) error {
	var rows [][]any
	for _, slot := range slices.Sorted(maps.Keys(receipts)) {
		r := receipts[slot]
		if r.Anchor != "" {
			r.Anchor = s.cursorBinding(source, slot) + " " + r.Anchor
		}
		rows = append(rows, []any{s.name, int64(slot), source, r.Row, r.Anchor, r.released})
	}
	return s.history.cursors.Upsert(ctx, tx, rows)
}

// adoptable has the releases of some slots for which this database has a receipt. It reads them once in each local transaction,
// because the slots' payments are paused meanwhile.
type adoptable struct {
	slots    []int
	readIn   *sql.Tx
	releases map[barrier.SlotEpoch]bool
}

func (s *store) requireReceipt(ctx context.Context, tx *sql.Tx, known *adoptable, slot int, released int64) error {
	if known.readIn != tx && s.history != nil {
		known.releases = map[barrier.SlotEpoch]bool{}
		query := "SELECT slot, released FROM lockstep_cursor WHERE participant = ? AND slot " + bulk.Keys
		if err := bulk.Select(ctx, tx, s.history.cursors, query, []any{s.name}, slotKeys(known.slots), func(rows *sql.Rows) error {
			var release barrier.SlotEpoch
			err := rows.Scan(&release.Slot, &release.Epoch)
			known.releases[release] = true
			return err
		}); err != nil {
			return fmt.Errorf("read the cursors of %d slots: %w", len(known.slots), err)
		}
		known.readIn = tx
	}
	if !known.releases[barrier.SlotEpoch{Slot: slot, Epoch: released}] {
		return fmt.Errorf("%w: slot %d has not caught up with its release at epoch %d", barrier.ErrOngoing, slot, released)
	}
	return nil
}

func (s *store) replicaCursors(ctx context.Context, in history.Selection) (map[int]history.Cursor, error) {
	cursors := map[int]history.Cursor{}
	return cursors, s.inSnapshot(ctx, func(tx *sql.Tx) error {
		homes, err := s.barrier.AreHome(ctx, tx, in.Slots)
		if err != nil {
			return err
		}
		recovering, err := s.barrier.Recovering(ctx, tx)
		if err != nil {
			return err
		}
		receipts, err := s.readReceipts(ctx, tx, in.Source, in.Slots)
		for slot, home := range homes {
			if !home || recovering {
				cursors[slot] = receipts[slot].Cursor
			}
		}
		return err
	})
}

func (s *store) readPage(ctx context.Context, in history.Read) (page history.Page, err error) {
	// The releases are read before the mark, so that the mark covers all of their rows.
	var releases map[int]receipt
	if err := s.inSnapshot(ctx, func(tx *sql.Tx) (err error) {
		if releases, err = s.readReceipts(ctx, tx, ownRelease, in.Slots); err != nil || !in.Releasable {
			return err
		}
		return s.RequireAdopted(ctx, tx, in.Slots)
	}); err != nil {
		return page, err
	}
	if err := s.readFormat(ctx); err != nil {
		return page, err
	}
	in, fromMillis := cutTimes(in)
	nowMillis := time.Now().UnixMilli()
	mark, err := s.barrier.Mark(ctx, in.Slots)
	if err != nil {
		return page, err
	}
	content := pageContent{Openings: map[string]string{}, Digests: map[int]int64{}, Released: map[int]int64{}}
	err = s.inSnapshot(ctx, func(tx *sql.Tx) (err error) {
		if page, content.Rows, err = s.barrier.ReadEnded(ctx, tx, in, mark); err != nil {
			return err
		}
		if s.replacing.Load() {
			if err := s.addRecentPostings(ctx, tx, in, fromMillis, nowMillis, &page, content.Rows); err != nil {
				return err
			}
		}
		if err := s.addPostings(ctx, tx, &page, &content); err != nil || !page.Last {
			return err
		}
		if err := s.addRecords(ctx, tx, in.Accounts, &content); err != nil {
			return err
		}
		for _, r := range content.Records {
			page.Folded = page.Folded || r != nil && r.Folds > 0
			page.Closed = page.Closed || r != nil && r.Closed
		}
		for slot, own := range releases {
			content.Released[slot] = own.released
		}
		digests, err := s.readDigests(ctx, tx, in.Slots)
		for slot, d := range digests {
			if d.counts > 0 {
				content.Digests[slot] = d.settled
			}
		}
		return err
	})
	if err != nil {
		return page, err
	}
	page.Content, err = json.Marshal(content)
	return page, err
}

// addPostings adds the intact entries of a page's confirms, and the outcomes of the folded ones.
func (s *store) addPostings(ctx context.Context, tx *sql.Tx, page *history.Page, content *pageContent) error {
	var keys []barrier.BranchKey
	for _, rows := range content.Rows {
		for _, r := range rows {
			if r.Op == barrier.OpConfirm {
				keys = append(keys, r.Key())
			}
		}
	}
	found, err := s.entries(ctx, tx, keys)
	if err != nil {
		return fmt.Errorf("read the entries of %d branches: %w", len(keys), err)
	}
	page.Outcomes = map[string]string{}
	for _, k := range keys {
		switch e := found[k]; {
		case e.State != posted || e.damaged:
		case e.folded:
			page.Outcomes[s.hashID(e.Gid)] += outcome.FoldedPosted.Line(e.Branch)
		default:
			content.Entries = append(content.Entries, e.forCopy())
		}
	}
	if s.initial != "" {
		return nil
	}
	records, err := s.readRecords(ctx, tx, accountsOf(content.Entries), "")
	for id, stored := range records {
		if stored.err != nil {
			continue
		}
		if err := s.table.normalize(&stored.Opening); err != nil {
			return err
		}
		content.Openings[id] = stored.Opening
	}
	return err
}
