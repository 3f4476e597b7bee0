package replicated

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/lockstep-tx/lockstep/region/rowdiff"
)

// This file names the wrong fields of a damaged account, for its drift finding. None of it runs for an intact one.

// The kinds of damage in summary.Differences.
const (
	inRecord     = "record"
	inRow        = "row"
	inCheckpoint = "checkpoint"
	inEntries    = "entries"
	inEntry      = "entry"
)

// maxExplained bounds the rows of one answer for which Table.Columns runs.
const maxExplained = 100

func (sum *summary) differs(kind string, found ...rowdiff.Difference) {
	if sum.Differences == nil {
		sum.Differences = map[string][]rowdiff.Difference{}
	}
	sum.Differences[kind] = append(sum.Differences[kind], found...)
}

func (sum *summary) explainEntries(r record) {
	switch unfolded := r.Postings - r.Folds; {
	case sum.Posted != r.Posted && sum.postings != unfolded:
		sum.differs(inEntries, rowdiff.Of("lockstep_entry (intact posted rows)", sum.postings, unfolded))
	case sum.Posted != r.Posted:
		sum.differs(inEntries, rowdiff.Of("lockstep_entry (checksum of the posted rows)", sum.Posted, r.Posted))
	case sum.pending != r.Pending:
		sum.differs(inEntries, rowdiff.Of("lockstep_entry (checksum of the pending rows)", sum.pending, r.Pending))
	}
}

func (c checkpoint) columns() any {
	return map[string]any{"folded": c.folded, "folds": c.folds, "matches_checksum": !c.damaged}
}

// recordDamage is the error of a record that does not match its checksum.
type recordDamage struct {
	account string
	rowdiff.Difference
}

func (d recordDamage) Error() string {
	return fmt.Sprintf("the record of account %q %v", d.account, errDamaged)
}

func (recordDamage) Unwrap() error { return errDamaged }

// differences explains an unusable record.
func (r storedRecord) differences() []rowdiff.Difference {
	if damage, ok := errors.AsType[recordDamage](r.err); ok {
		return []rowdiff.Difference{damage.Difference}
	}
	if errors.Is(r.err, errNotOpen) {
		return []rowdiff.Difference{rowdiff.Lost("lockstep_account (row)")}
	}
	return []rowdiff.Difference{rowdiff.Of("the state that lockstep_account.record refers to", "altered, and its entries do not rebuild it", "intact")}
}

// explainRow compares the author's row with the record's state. Both are JSON, and row is "" if it is missing.
func (s *store) explainRow(ctx context.Context, tx *sql.Tx, id, row, want string) ([]rowdiff.Difference, error) {
	if s.columns != nil && row != "" {
		stored, expected, err := s.columns(ctx, tx, id, want)
		if found := rowdiff.Values("", stored, expected); err != nil || len(found) > 0 {
			return found, err
		}
	}
	return rowdiff.JSON("row", row, want), nil
}
