package replicated

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"hash/maphash"
	"slices"
	"sync/atomic"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/region/sqlconn"
)

// This file announces the usual reads of a batch or a query, so that they share one exchange with PostgreSQL.
// A wrong guess only costs a further exchange.

// fewAccounts is up to how many accounts it is cheaper to look for the entries of all than to ask again for the new ones.
const fewAccounts = 8

func (s *store) readAhead(ctx context.Context, announce func(context.Context) error) (context.Context, error) {
	if !s.records.PostgreSQL {
		return ctx, nil
	}
	return sqlconn.ReadAhead(ctx, announce)
}

// seenRecords remembers some of the accounts that had a record. It only guides read-ahead, so it may be wrong either way.
type seenRecords [1 << 14]atomic.Uint32

var seenSeed = maphash.MakeSeed()

func (r *seenRecords) cellOf(id string) (cell *atomic.Uint32, mark uint32) {
	hash := maphash.String(seenSeed, id)
	return &r[hash%uint64(len(r))], uint32(hash >> 32)
}

func (r *seenRecords) add(id string) {
	cell, mark := r.cellOf(id)
	cell.Store(mark)
}

func (r *seenRecords) has(id string) bool {
	cell, mark := r.cellOf(id)
	return cell.Load() == mark
}

// probablyNew returns the accounts for which haveEntries is read before it is known which are new.
func (s *store) probablyNew(ids []string) []string {
	if s.initial == "" || !s.records.PostgreSQL {
		return nil
	}
	if unseen := slices.DeleteFunc(slices.Clone(ids), s.seen.has); len(unseen) <= fewAccounts {
		return unseen
	}
	return nil
}

// announcedOr returns announced if that covers needed, so that the query finds its result waiting.
func announcedOr(announced, needed []string) []string {
	if len(needed) == 0 || slices.ContainsFunc(needed, func(id string) bool { return !slices.Contains(announced, id) }) {
		return needed
	}
	return announced
}

func errorOf[T any](_ T, err error) error { return err }

// loadForCalls locks and reads what some calls need. firstCalls are the branches that probably have no entry yet.
func (b *batch) loadForCalls(ctx context.Context, ids []string, keys, firstCalls []barrier.BranchKey) error {
	s, tx := b.store, b.tx
	if len(firstCalls) > 0 {
		b.probablyNew = s.probablyNew(ids)
	}
	ctx, err := s.readAhead(ctx, func(ctx context.Context) error {
		return errors.Join(errorOf(s.lockRecords(ctx, tx, ids)), s.table.announceRead(ctx, tx, ids),
			s.readEntries(ctx, tx, keys, func(entry) {}), errorOf(s.outcomesOf(ctx, tx, firstCalls)),
			errorOf(s.haveEntries(ctx, tx, b.probablyNew)))
	})
	if err != nil {
		return err
	}
	records, err := s.lockRecords(ctx, tx, ids)
	if err != nil {
		return err
	}
	if err := b.loadFrom(ctx, ids, records, s.initial != ""); err != nil {
		return err
	}
	if err := s.readEntries(ctx, tx, keys, func(e entry) { b.entries[e.key()] = e }); err != nil {
		return fmt.Errorf("read the entries of %d calls: %w", len(keys), err)
	}
	unheld := slices.DeleteFunc(slices.Clone(keys), func(k barrier.BranchKey) bool { return b.entries[k].State == pending && !b.entries[k].damaged })
	if b.outcomes, err = s.outcomesOf(ctx, tx, slices.Concat(firstCalls, unheld)); err != nil {
		return err
	}
	addFolded(b.entries, b.outcomes)
	b.incomplete, err = s.incomplete(ctx, tx, ids)
	return err
}

// announceRead leaves out a table that reads its rows one by one.
func (t Table[S]) announceRead(ctx context.Context, tx *sql.Tx, ids []string) error {
	if t.ReadAll == nil {
		return nil
	}
	return errorOf(t.ReadAll(ctx, tx, ids))
}
