package replicated

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/bulk"
	"github.com/lockstep-tx/lockstep/participants/internal/outcome"
	"github.com/lockstep-tx/lockstep/region/history"
	"github.com/lockstep-tx/lockstep/region/sqlrows"
	"github.com/lockstep-tx/lockstep/region/storecheck"
)

// This file completes the accounts of a database that is being recovered, after it has taken a source's pages; see catchup.go.
//
// Pages bring every posting that the source has not folded. A folded one has no payload, so only the source's state can bring it.
// That state replaces the local one without losing or doubling a posting, because:
//  1. The record is read in the snapshot of the last page, so the target has every unfolded posting that the record includes.
//  2. The target has the source's outcomes (see history.Restore), and folds each of its own entries that has one. None of them can post again.
//  3. The state is taken only if the remaining entries sum to the source's unfolded ones. The target then has no other posting,
//     except one that it has folded by closing the account. history.Restore compares such an account again.

const outcomesPerPage = 5000

// ResetHomes is barrier.ResetHomes for these accounts.
func (s *store) ResetHomes(ctx context.Context, homes []storecheck.Home) error {
	return s.barrier.ResetHomes(ctx, homes, nil, s.demoteLive(ctx))
}

func (s *store) readOutcomes(ctx context.Context, in history.Outcomes) (history.Outcomes, error) {
	page := history.Outcomes{Branches: map[string]string{}}
	query := s.dialect.Q(fmt.Sprint("SELECT id, branches FROM lockstep_outcome WHERE id > ? ORDER BY id LIMIT ", outcomesPerPage))
	err := sqlrows.Each(ctx, barrier.Reading(s.barrier.DB()), query, []any{in.After}, func(rows *sql.Rows) error {
		var lines string
		err := rows.Scan(&page.After, &lines)
		page.Branches[page.After] = outcome.Permanent(lines) // The other lines are true only beside their entries.
		return err
	})
	if err != nil {
		return page, fmt.Errorf("read the outcomes after %q: %w", in.After, err)
	}
	return page, nil
}

// copySourceID names the row of lockstep_checkpoint that has a history.SourceMark.
const copySourceID = "copying from"

func (s *store) readCopySource(ctx context.Context) (answer history.Outcomes, err error) {
	err = s.inSnapshot(ctx, func(tx *sql.Tx) error {
		rows, err := s.readTallyRows(ctx, tx, []string{copySourceID})
		answer.Source = history.SourceMark(rows[copySourceID].sum)
		return err
	})
	return answer, err
}

// mergeOutcomes adds the lines that are missing here, and stores their source.
func (s *store) mergeOutcomes(ctx context.Context, in history.Outcomes) (history.Outcomes, error) {
	if len(in.Branches) == 0 && !in.IsComplete {
		return s.readCopySource(ctx)
	}
	ids := slices.Sorted(maps.Keys(in.Branches))
	return history.Outcomes{}, s.barrier.Fenced(ctx, nil, nil, func(ctx context.Context, tx *sql.Tx) error {
		if err := s.requireRecovering(ctx, tx); err != nil {
			return err
		}
		if err := s.history.checkpoints.Upsert(ctx, tx, [][]any{{copySourceID, int64(in.Source), int64(0), int64(0)}}); err != nil {
			return fmt.Errorf("store the source of the outcomes: %w", err)
		}
		local := map[string][]string{}
		err := bulk.Select(ctx, tx, s.history.outcomes, "SELECT id, branches FROM lockstep_outcome WHERE id "+bulk.Keys, nil, ids, func(rows *sql.Rows) error {
			var id, lines string
			err := rows.Scan(&id, &lines)
			local[id] = slices.Collect(strings.Lines(lines))
			return err
		})
		if err != nil {
			return fmt.Errorf("read %d outcomes: %w", len(ids), err)
		}
		missing := map[string]string{}
		for _, id := range ids {
			for line := range strings.Lines(in.Branches[id]) {
				if !slices.Contains(local[id], line) {
					missing[id] += line
				}
			}
		}
		return s.appendOutcomes(ctx, tx, missing)
	})
}

func (s *store) requireRecovering(ctx context.Context, tx *sql.Tx) error {
	recovering, err := s.barrier.Recovering(ctx, tx)
	if err == nil && !recovering {
		return fmt.Errorf("%w: the database is not being recovered", barrier.ErrRefused)
	}
	return err
}

// addRecords adds the records of some accounts to a last page. One whose entries do not prove it is nil.
func (s *store) addRecords(ctx context.Context, tx *sql.Tx, ids []string, content *pageContent) error {
	records, err := s.readRecords(ctx, tx, ids, "")
	if err == nil {
		err = s.resolve(ctx, tx, records)
	}
	if err != nil {
		return err
	}
	content.Records = map[string]*record{}
	for id, stored := range records {
		content.Records[id] = nil
		if stored.err != nil || stored.Unverified {
			continue
		}
		if err := s.detached(tx, id, stored.record).verifyEntries(ctx, posted); errors.Is(err, errDamaged) {
			continue
		} else if err != nil {
			return err
		}
		content.Records[id] = &stored.record
	}
	return nil
}

// restoreAccounts takes the records of a last page that writePage has written, and returns the accounts that still lack postings.
func (s *store) restoreAccounts(ctx context.Context, in history.Restoration) (map[string]history.Difference, error) {
	content, err := decodePage(in.Page)
	if err != nil {
		return nil, err
	}
	if len(content.Records) == 0 {
		return nil, fmt.Errorf("%w: the page has no records; upgrade the participant in the other region", barrier.ErrInvalid)
	}
	differences := map[string]history.Difference{}
	for _, id := range slices.Sorted(maps.Keys(content.Records)) {
		var cause error
		err := s.barrier.AtReplica(ctx, []int{barrier.SlotOf(id)}, func(tx *sql.Tx) error {
			if err := s.requireRecovering(ctx, tx); err != nil {
				return err
			}
			cause = s.restoreAccount(ctx, tx, id, content.Records[id])
			_, differs := errors.AsType[postingsDiffer](cause)
			switch {
			case cause != nil && !differs && !unusable(cause):
				return cause
			case cause != nil && in.Block:
				return s.barrier.Block(ctx, tx, barrier.Block{Slot: barrier.SlotOf(id), Account: id, Cause: "its recovery is incomplete: " + cause.Error()})
			}
			return nil
		})
		if err != nil {
			return nil, fmt.Errorf("restore account %q: %w", id, err)
		}
		if cause != nil {
			differences[id] = history.Difference{Cause: cause.Error()}
		}
	}
	return differences, nil
}

// restoreAccount returns nil if the account has every posting of the source's record.
func (s *store) restoreAccount(ctx context.Context, tx *sql.Tx, id string, source *record) error {
	if source == nil {
		return fmt.Errorf("in the other region, account %q %w", id, errDamaged)
	}
	if err := s.receiveRecord(ctx, tx, id, source); err != nil {
		return err
	}
	if source.Folds > 0 {
		if err := s.foldCopiedOutcomes(ctx, tx, id); err != nil {
			return err
		}
	}
	return s.update(ctx, tx, id, func(a *account) error {
		hasFolded := source.Folds == 0 || a.Folded == source.Folded
		switch {
		case a.Posted == source.Posted, hasFolded && a.Postings > source.Postings: // Replication may bring a posting here first.
			return nil
		case a.Posted-a.Folded != source.Posted-source.Folded, a.Folds >= source.Folds:
			return postingsDiffer{id, a.record, *source}
		}
		a.Posted, a.Postings = source.Posted, source.Postings
		a.Folded, a.Folds = source.Folded, source.Folds
		a.Closed = source.Closed
		if a.row == "" {
			a.row = a.Current
		}
		return a.reset(ctx, source.Opening, source.Settled)
	})
}

// foldCopiedOutcomes folds the account's entries that the source has posted and folded. It posts those that are holds here.
func (s *store) foldCopiedOutcomes(ctx context.Context, tx *sql.Tx, id string) error {
	return s.update(ctx, tx, id, func(a *account) error {
		var local []entry
		for _, state := range []string{pending, posted} {
			if err := a.eachEntry(ctx, state, func(e entry) { local = append(local, e) }); err != nil {
				return err
			}
		}
		outcomes := map[barrier.BranchKey]entry{}
		if err := s.addOutcomes(ctx, tx, keysOf(local), outcomes); err != nil {
			return fmt.Errorf("read the outcomes of %d entries: %w", len(local), err)
		}
		for _, e := range local {
			if outcomes[e.key()].State != posted {
				continue
			}
			if e.State == pending {
				if err := a.transition(e, pending, posted); err != nil {
					return err
				}
				e.State = posted
			}
			a.fold(e)
		}
		return nil
	})
}
