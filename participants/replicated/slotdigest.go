package replicated

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/bulk"
	"github.com/lockstep-tx/lockstep/region/history"
)

// This file keeps a digest of each slot's records in lockstep_slot.
//
// A digest is a sum with one term for each account, so a batch adds only its own changes, in the transaction that makes them.
// Equal digests prove that two regions have written the same openings, postings and settled states. They do not prove that nobody
// has altered the rows since; drift scans check that. A wrong digest only differs, and is then counted again.

const (
	// digestModulus keeps the sum of two digests within a SQL bigint.
	digestModulus = 1 << 62
	// enableFor bounds the time that one request spends on counting, apart from its last statement.
	enableFor = time.Second
	// A statement that has read fewer than fewRecords is followed by one for twice as many slots.
	fewRecords = 1000
)

type slotDigest struct {
	// settled sums the accounts' terms, and held their Pending.
	settled, held int64
	// counts is how often the sums were computed from all records. While it is 0, they may lack an older release's writes.
	counts int64
}

func reduce(sum int64) int64 { return sum & (digestModulus - 1) }

// digestChanges are additions to digests, by slot.
type digestChanges map[int]slotDigest

func (all digestChanges) add(slot int, settled, held int64) {
	if settled != 0 || held != 0 {
		d := all[slot]
		d.settled += settled
		d.held += held
		all[slot] = d
	}
}

// term is an account's share of its slot's digest. It is part of the stored format.
func (s *store) term(id string, r record) int64 {
	if s.initial != "" && r.Postings == 0 { // Only its home has such an account.
		return 0
	}
	if !strings.HasPrefix(r.Settled, referenceMark) {
		r.Settled = referenceTo(r.Settled)
	}
	return digest(id, r.Opening, r.Posted, r.Settled)
}

// storedTerm gives a damaged record a term that no intact one has.
func (s *store) storedTerm(id string, stored storedRecord) int64 {
	if stored.err != nil {
		return digest(id, "damaged")
	}
	return s.term(id, stored.record)
}

// noteChange adds what replacing an account's stored record does to its slot's digest.
func (a *account) noteChange(changes digestChanges, now record) {
	was, settled := a.stored, int64(0)
	if a.isNew {
		settled = a.store.term(a.id, now)
	} else if was.Posted != now.Posted || was.Settled != now.Settled || was.Opening != now.Opening {
		settled = a.store.term(a.id, now) - a.store.term(a.id, was)
	}
	changes.add(barrier.SlotOf(a.id), settled, now.Pending-was.Pending)
}

// addToDigest adds a record that is written outside a batch.
func (s *store) addToDigest(ctx context.Context, tx *sql.Tx, id string, r record) error {
	return s.changeDigests(ctx, tx, digestChanges{barrier.SlotOf(id): {settled: s.term(id, r), held: r.Pending}})
}

func (s *store) changeDigests(ctx context.Context, tx *sql.Tx, changes digestChanges) error {
	if s.history == nil {
		return nil
	}
	rows := make([][]any, 0, len(changes))
	for _, slot := range slices.Sorted(maps.Keys(changes)) { // All processes lock in one order.
		d := changes[slot]
		rows = append(rows, []any{s.name, int64(slot), reduce(d.settled), reduce(d.held), d.counts})
	}
	return s.history.slots.Merge(ctx, tx, rows, func(stored, given string) string {
		return fmt.Sprintf("(%s + %s) %% %d", stored, given, int64(digestModulus))
	})
}

func (s *store) readDigests(ctx context.Context, q querier, slots []int) (map[int]slotDigest, error) {
	found := map[int]slotDigest{}
	if s.history == nil {
		return found, nil
	}
	query := "SELECT slot, settled, held, counts FROM lockstep_slot WHERE participant = ? AND slot " + bulk.Keys
	err := bulk.Select(ctx, q, s.history.slots, query, []any{s.name}, slotKeys(slots), func(rows *sql.Rows) error {
		var slot int
		var d slotDigest
		err := rows.Scan(&slot, &d.settled, &d.held, &d.counts)
		found[slot] = slotDigest{reduce(d.settled), reduce(d.held), d.counts}
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("read the digests of %d slots: %w", len(slots), err)
	}
	return found, nil
}

// enable switches the database to format 3 or 4, and counts some of the slots that were never counted.
func (s *store) enable(ctx context.Context, in history.Enabling) (history.Progress, error) {
	if in.ReplaceRows {
		if err := s.startReplacing(ctx); err != nil {
			return history.Progress{}, err
		}
	}
	slots := make([]int, barrier.SlotCount)
	for slot := range slots {
		slots[slot] = slot
	}
	digests, err := s.readDigests(ctx, barrier.Reading(s.barrier.DB()), slots)
	if err != nil {
		return history.Progress{}, err
	}
	slots = slices.DeleteFunc(slots, func(slot int) bool { return digests[slot].counts > 0 })
	counted, err := s.count(ctx, slots, func(string, int64) {})
	return history.Progress{More: counted < len(slots), HasTables: s.HasHistoryTables()}, err
}

// count corrects the digests of the first slots, at least one, and returns their number. It visits each account's term.
//
// It reads the records and the digest from one snapshot, and adds their difference. Calls keep that difference constant, so they
// need not wait. Only another count changes it, which the column counts exposes.
func (s *store) count(ctx context.Context, slots []int, visit func(id string, term int64)) (int, error) {
	if err := s.markFolded(ctx); err != nil || len(slots) == 0 {
		return 0, err
	}
	var before map[int]slotDigest
	corrections, began := digestChanges{}, time.Now()
	err := s.inSnapshot(ctx, func(tx *sql.Tx) (err error) {
		if before, err = s.readDigests(ctx, tx, slots); err != nil {
			return err
		}
		for left, atOnce := slots, 1; len(left) > 0; {
			some, accounts := left[:min(atOnce, len(left))], 0
			left = left[len(some):]
			for _, slot := range some {
				corrections[slot] = slotDigest{settled: -before[slot].settled, held: -before[slot].held, counts: 1}
			}
			err := s.eachRecordIn(ctx, tx, some, func(slot int, id string, stored storedRecord) {
				term := s.storedTerm(id, stored)
				corrections.add(slot, term, stored.Pending)
				visit(id, term)
				accounts++
			})
			if err != nil || time.Since(began) > enableFor {
				return err
			}
			if accounts < fewRecords {
				atOnce *= 2
			}
		}
		return nil
	})
	if err != nil {
		return 0, err
	}
	return len(corrections), s.barrier.Fenced(ctx, nil, nil, func(ctx context.Context, tx *sql.Tx) error {
		if err := s.changeDigests(ctx, tx, corrections); err != nil {
			return err
		}
		after, err := s.readDigests(ctx, tx, slots[:len(corrections)])
		if err != nil {
			return err
		}
		undo := digestChanges{}
		for slot, d := range corrections {
			if after[slot].counts != before[slot].counts+1 { // Another count has already made this correction.
				undo.add(slot, -d.settled, -d.held)
			}
		}
		return s.changeDigests(ctx, tx, undo)
	})
}

// eachRecordIn is eachRecord for several slots, without locks.
func (s *store) eachRecordIn(ctx context.Context, tx *sql.Tx, slots []int, visit func(slot int, id string, stored storedRecord)) error {
	query := "SELECT id, slot, record, checksum FROM lockstep_account WHERE " + s.ownRows() + " AND slot " + bulk.Keys
	err := bulk.Select(ctx, tx, s.records, query, []any{s.name}, slotKeys(slots), func(rows *sql.Rows) error {
		var slot int
		id, stored, err := s.scanRecord(rows)
		if err = cmp.Or(err, rows.Scan(new(any), &slot, new(any), new(any))); err == nil {
			visit(slot, id, stored)
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("read the records of %d slots: %w", len(slots), err)
	}
	return nil
}
