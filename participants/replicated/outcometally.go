package replicated

import (
	"context"
	"database/sql"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/internal/bulk"
	"github.com/lockstep-tx/lockstep/participants/internal/outcome"
	"github.com/lockstep-tx/lockstep/region/rowdiff"
	"github.com/lockstep-tx/lockstep/region/sqlrows"
)

// This file finds lost and altered rows of lockstep_outcome, without which a compacted branch could run again.
//
// The rows are grouped by the first byte of their id. Each group's tally is a row of lockstep_checkpoint, which changes in the transaction
// that appends the lines. Lines are never removed, so fewer lines than counted, or as many with another sum, prove a change.
// More lines prove nothing: an older release does not count its own, and a recovery copies lines that may have been counted before.
// The check adds those to the tally. Lines that replace barrier rows are not counted, because scans compare them with the journal.

// tally counts and sums lines. adoptions counts the times that it has taken in uncounted ones.
type tally struct{ sum, lines, adoptions int64 }

// tallies are by the id of their row. No hashID has a space.
type tallies map[string]tally

func tallyID(first byte) string { return fmt.Sprintf("outcomes %02x", first) }

func (all tallies) add(id, lines string) {
	if id == "" {
		return
	}
	group := tallyID(id[0])
	t := all[group]
	for line := range strings.Lines(outcome.Permanent(lines)) {
		t.sum = reduce(t.sum + digest(id, line))
		t.lines++
	}
	all[group] = t
}

// tallyOutcomes takes the appended lines by their gid's hashID.
func (s *store) tallyOutcomes(ctx context.Context, tx *sql.Tx, lines map[string]string) error {
	added := tallies{}
	for id, text := range lines {
		added.add(id, text)
	}
	return s.addTallies(ctx, tx, added)
}

func (s *store) addTallies(ctx context.Context, tx *sql.Tx, added tallies) error {
	var rows [][]any
	for _, id := range slices.Sorted(maps.Keys(added)) { // All processes lock in one order.
		rows = append(rows, []any{id, added[id].sum, added[id].lines, added[id].adoptions})
	}
	return s.history.checkpoints.Merge(ctx, tx, rows, func(stored, given string) string {
		return fmt.Sprintf("(%s + %s) %% %d", stored, given, int64(digestModulus))
	})
}

func (s *store) readTallies(ctx context.Context, tx *sql.Tx) (tallies, error) {
	return s.readTallyRows(ctx, tx, idsOfGroups(tallyID))
}

func idsOfGroups(idOf func(first byte) string) []string {
	ids := make([]string, 256)
	for first := range ids {
		ids[first] = idOf(byte(first))
	}
	return ids
}

func (s *store) readTallyRows(ctx context.Context, tx *sql.Tx, ids []string) (tallies, error) {
	found := tallies{}
	err := bulk.Select(ctx, tx, s.history.checkpoints, "SELECT id, folded, folds, checksum FROM lockstep_checkpoint WHERE id "+bulk.Keys, nil, ids, func(rows *sql.Rows) error {
		var id string
		var t tally
		err := rows.Scan(&id, &t.sum, &t.lines, &t.adoptions)
		found[id] = t
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("read the tallies of lockstep_outcome: %w", err)
	}
	return found, nil
}

// eachOutcome visits at least the rows that have a permanent line, and whose id has a prefix.
func (s *store) eachOutcome(ctx context.Context, tx *sql.Tx, prefix string, visit func(id, lines string)) error {
	query := s.dialect.Q("SELECT id, branches FROM lockstep_outcome WHERE id LIKE ? AND " + outcome.MayBePermanentSQL)
	return sqlrows.Each(ctx, tx, query, []any{prefix + "%"}, func(rows *sql.Rows) error {
		var id, lines string
		err := rows.Scan(&id, &lines)
		visit(id, lines)
		return err
	})
}

// outcomeFaults reads the whole table.
func (s *store) outcomeFaults(ctx context.Context) (faults []rowdiff.Fault, _ error) {
	var counted tallies
	found := tallies{}
	err := s.inSnapshot(ctx, func(tx *sql.Tx) (err error) {
		if counted, err = s.readTallies(ctx, tx); err != nil {
			return err
		}
		return s.eachOutcome(ctx, tx, "", found.add)
	})
	if err != nil {
		return nil, fmt.Errorf("check lockstep_outcome: %w", err)
	}
	for first := range 256 {
		id := tallyID(byte(first))
		have, want := found[id], counted[id]
		fault := rowdiff.Fault{Row: fmt.Sprintf("lockstep_outcome %c*", first)}
		switch {
		case have.lines < want.lines:
			fault.Problem = fmt.Sprintf("%d outcomes of compacted branches are lost", want.lines-have.lines)
			fault.Differences = []rowdiff.Difference{rowdiff.Of("lockstep_outcome.branches (lines)", have.lines, want.lines)}
		case have.lines == want.lines && have.sum != want.sum:
			fault.Problem = "the outcome of a compacted branch was altered"
			fault.Differences = []rowdiff.Difference{rowdiff.Of("lockstep_outcome.branches (checksum)", have.sum, want.sum)}
		default:
			continue
		}
		fault.Problem += fmt.Sprintf(", so a late call could run again; restore the rows whose id starts with %q from a backup. "+
			"If they are intact, delete their tally, the row %q of lockstep_checkpoint", string(rune(first)), id)
		faults = append(faults, fault)
	}
	if len(faults) > 0 { // An altered id adds a line to another group.
		return faults, nil
	}
	return nil, s.adoptOutcomes(ctx, found, counted)
}

// adoptOutcomes adds the uncounted lines of one snapshot. Appending keeps that difference constant. Only another adoption changes it.
func (s *store) adoptOutcomes(ctx context.Context, found, counted tallies) error {
	locks := tallies{}
	for id, have := range found {
		if have.lines > counted[id].lines {
			locks[id] = tally{adoptions: 1}
		}
	}
	if len(locks) == 0 {
		return nil
	}
	return s.barrier.Fenced(ctx, nil, nil, func(ctx context.Context, tx *sql.Tx) error {
		if err := s.addTallies(ctx, tx, locks); err != nil {
			return err
		}
		now, err := s.readTallies(ctx, tx)
		if err != nil {
			return err
		}
		added := tallies{}
		for id := range locks {
			if now[id].adoptions == counted[id].adoptions+1 {
				added[id] = tally{sum: reduce(found[id].sum - counted[id].sum), lines: found[id].lines - counted[id].lines}
			}
		}
		return s.addTallies(ctx, tx, added)
	})
}
