package replicated

import (
	"context"
	"database/sql"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/lockstep-tx/lockstep/region/sqlrows"
)

// This file reads parts of Table.ListQuery's result.

// accountsPerPage bounds the accounts that one request or transaction reads from a table.
const accountsPerPage = 1000

// rowCursor is a position in the author's table, in that table's own order. The zero value is the start.
type rowCursor struct {
	// The last id keeps its type, because SQLite does not always convert text for a comparison with a number.
	Text   []byte `json:"text,omitempty"`
	Number *int64 `json:"number,omitempty"`
	Done   bool   `json:"done,omitempty"`
}

// listed returns a query of the author's ids. The line break ends any comment in ListQuery.
func (s *store) listed(clause string) string {
	return "WITH lockstep_listed (id) AS (" + strings.TrimRight(s.listQuery, "; \t\r\n") + "\n) SELECT id FROM lockstep_listed " + s.dialect.Q(clause)
}

// nextRows returns the next page of the author's ids, and advances the cursor.
func (s *store) nextRows(ctx context.Context, q querier, at *rowCursor) ([]string, error) {
	if s.projection != nil && !at.Done {
		return s.nextProjected(ctx, q, at)
	}
	clause := "WHERE id > ?"
	var args []any
	switch {
	case at.Done:
		return nil, nil
	case at.Number != nil:
		args = []any{*at.Number}
	case at.Text != nil:
		args = []any{string(at.Text)}
	default:
		clause = ""
	}
	var ids []string
	err := sqlrows.Each(ctx, q, s.listed(fmt.Sprintf("%s ORDER BY id LIMIT %d", clause, accountsPerPage)), args, func(rows *sql.Rows) error {
		var value any
		if err := rows.Scan(&value); err != nil {
			return err
		}
		var id sql.NullString
		if err := id.Scan(value); err != nil {
			return err
		}
		ids = append(ids, id.String)
		*at = rowCursor{Text: []byte(id.String)}
		if number, ok := value.(int64); ok {
			*at = rowCursor{Number: &number}
		}
		if !id.Valid {
			return fmt.Errorf("id %d of the page is NULL", len(ids))
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("read a page of Table.ListQuery: %w", err)
	}
	at.Done = len(ids) < accountsPerPage
	return ids, nil
}

func (s *store) nextProjected(ctx context.Context, q querier, at *rowCursor) ([]string, error) {
	var after *string
	switch {
	case at.Number != nil: // An older release has stored the cursor.
		after = new(strconv.FormatInt(*at.Number, 10))
	case at.Text != nil:
		after = new(string(at.Text))
	}
	ids, err := s.projection.List(ctx, q, after, accountsPerPage)
	if err != nil {
		return nil, err
	}
	if len(ids) > 0 {
		*at = rowCursor{Text: []byte(ids[len(ids)-1])}
	}
	at.Done = len(ids) < accountsPerPage
	return ids, nil
}

// haveRows returns which accounts of a page are in the author's table. Without a projection it takes one statement, and decodes no row.
func (s *store) haveRows(ctx context.Context, tx *sql.Tx, ids []string) (map[string]bool, error) {
	if len(ids) == 0 {
		return nil, nil
	}
	if s.projection != nil {
		rows, err := s.table.readAll(ctx, tx, nil, ids)
		maps.DeleteFunc(rows, func(_, row string) bool { return row == s.initial }) // Under OpenOnUse, that stands for an absent row.
		return setOf(slices.Collect(maps.Keys(rows))), err
	}
	args := make([]any, len(ids))
	for i, id := range ids {
		args[i] = id
	}
	found, err := selectIDs(ctx, tx, s.listed("WHERE id IN (?"+strings.Repeat(", ?", len(ids)-1)+")"), args...)
	if err != nil {
		return nil, fmt.Errorf("look up %d ids in Table.ListQuery: %w", len(ids), err)
	}
	return setOf(found), nil
}

func setOf(ids []string) map[string]bool {
	set := make(map[string]bool, len(ids))
	for _, id := range ids {
		set[id] = true
	}
	return set
}
