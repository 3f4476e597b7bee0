package history

import (
	"cmp"
	"context"
	"fmt"
	"slices"
)

// This file compares and copies the sidecar's history tables.
//
// A posting appends its row in every region. That does not restore a row whose entry was compacted or whose account was closed,
// nor one from before the adoption, so those are copied. Rows are only ever added, and a row's gid and branch make a repeat harmless.

// RowKey identifies a row of a history table, and names its account.
type RowKey struct {
	Gid     string `json:"gid"`
	Branch  string `json:"branch"`
	Account string `json:"account"`
}

// RowCursor is a position in a participant's history tables. The zero value is the start.
type RowCursor struct {
	Table string  `json:"table,omitempty"`
	After *RowKey `json:"after,omitempty"`
}

// RowList is a page of one table's keys. Next is nil after the last table.
type RowList struct {
	Table string     `json:"table"`
	Keys  []RowKey   `json:"keys"`
	Next  *RowCursor `json:"next,omitempty"`
	// Problem says why the table cannot be read.
	Problem string `json:"problem,omitempty"`
}

// RowQuery names some rows.
type RowQuery struct {
	Table string   `json:"table"`
	Keys  []RowKey `json:"keys"`
	// AllPosted asks for IsPosted also where the row exists.
	AllPosted bool `json:"all_posted,omitempty"`
}

// RowStates has one state for each key, from one snapshot, unless there is a problem with the table.
type RowStates struct {
	States []RowState `json:"states"`
	// RepeatsRows means that the table has no unique index on its key, so a posting would repeat a row that was copied before it.
	RepeatsRows bool   `json:"repeats_rows,omitempty"`
	Problem     string `json:"problem,omitempty"`
}

// RowState is what a database has of one key.
type RowState struct {
	Exists bool `json:"exists,omitempty"`
	// IsPosted means that the branch is posted there, whether or not its entry was compacted.
	IsPosted bool `json:"posted,omitempty"`
	// LacksParent means that a foreign key would reject the row, because the account's row waits or was deleted.
	LacksParent bool `json:"lacks_parent,omitempty"`
}

// Rows are whole rows, except for the columns that each database generates. A nil value is NULL.
type Rows struct {
	Table   string      `json:"table"`
	Columns []string    `json:"columns"`
	Values  [][]*string `json:"values"`
}

// Tables works on the history tables of one database in two regions.
type Tables struct {
	Source, Target Endpoint
	// IncludesPending also counts the rows as missing whose postings have yet to reach the target, where that is safe.
	IncludesPending bool
}

// RowPage is the result for one page of the source's rows.
type RowPage struct {
	Table string
	// Missing are the rows that the target lacks, and Copied counts those that it has got.
	Missing []RowKey
	Copied  int
	// Problem says why rows could not be compared or copied. It needs a change of the table or the sidecar's file.
	Problem string
	// Next is nil after the last page.
	Next *RowCursor
}

// Compare finds the rows of one page that the target lacks. Neither load nor lag makes it report a row.
func (t Tables) Compare(ctx context.Context, from RowCursor) (RowPage, error) {
	list, err := Ask[RowList](ctx, t.Source, DoListRows, from)
	page := RowPage{Table: list.Table, Problem: list.Problem, Next: list.Next}
	if err != nil || len(list.Keys) == 0 {
		return page, err
	}
	page.Missing, page.Problem, err = t.missing(ctx, list.Table, list.Keys)
	return page, err
}

func (t Tables) missing(ctx context.Context, table string, keys []RowKey) (missing []RowKey, problem string, _ error) {
	target, err := askStates(ctx, t.Target, RowQuery{Table: table, Keys: keys})
	if err != nil || target.Problem != "" {
		return nil, target.Problem, err
	}
	var absent []RowKey
	var absentStates []RowState
	for i, state := range target.States {
		if !state.Exists && !state.LacksParent {
			absent, absentStates = append(absent, keys[i]), append(absentStates, state)
		}
	}
	if len(absent) == 0 {
		return nil, "", nil
	}
	source, err := askStates(ctx, t.Source, RowQuery{Table: table, Keys: absent, AllPosted: true})
	if err != nil || source.Problem != "" {
		return nil, source.Problem, err
	}
	for i, state := range source.States {
		// A posting and its row are one local transaction, so only a posting that has yet to arrive can still bring the row.
		isPending := state.IsPosted && !absentStates[i].IsPosted
		if state.Exists && (!isPending || t.IncludesPending && !target.RepeatsRows) {
			missing = append(missing, absent[i])
		}
	}
	return missing, "", nil
}

func askStates(ctx context.Context, at Endpoint, query RowQuery) (RowStates, error) {
	answer, err := Ask[RowStates](ctx, at, DoRowStates, query)
	if err == nil && answer.Problem == "" && len(answer.States) != len(query.Keys) {
		err = fmt.Errorf("%s: got %d states for %d rows", DoRowStates, len(answer.States), len(query.Keys))
	}
	return answer, err
}

// Copy is Compare, and copies the missing rows. The result has those that are still missing afterwards.
func (t Tables) Copy(ctx context.Context, from RowCursor) (RowPage, error) {
	const rowsPerRequest = 250
	page, err := t.Compare(ctx, from)
	if err != nil || len(page.Missing) == 0 {
		return page, err
	}
	var rejection string
	for keys := range slices.Chunk(page.Missing, rowsPerRequest) {
		rows, err := Ask[Rows](ctx, t.Source, DoReadRows, RowQuery{Table: page.Table, Keys: keys})
		if err != nil {
			return page, err
		}
		cause, err := Ask[string](ctx, t.Target, DoWriteRows, rows)
		if err != nil {
			return page, err
		}
		rejection = cmp.Or(rejection, cause)
	}
	wanted := len(page.Missing)
	page.Missing, page.Problem, err = t.missing(ctx, page.Table, page.Missing)
	page.Copied = wanted - len(page.Missing)
	if len(page.Missing) > 0 {
		page.Problem = fmt.Sprintf("the row of gid %.80q was not stored: %s", page.Missing[0].Gid, cmp.Or(rejection, "the database has skipped it"))
	}
	return page, err
}

// CopyAll visits the result of each page.
func (t Tables) CopyAll(ctx context.Context, visit func(RowPage)) error {
	for from := new(RowCursor); from != nil; {
		page, err := t.Copy(ctx, *from)
		if err != nil {
			return err
		}
		visit(page)
		from = page.Next
	}
	return nil
}
