package journal

import (
	"fmt"
	"math/bits"
	"strconv"
	"strings"

	"github.com/lockstep-tx/lockstep/region/sqlconn"
)

// This file builds statements for lists. PostgreSQL gets arrays, so that it need not parse and plan a statement for each length.

// valuesOf returns the part of an INSERT that supplies the rows, and its arguments.
func (j *database) valuesOf(rows [][]any) (string, []any) {
	if j.d.numbered && len(rows) > 1 {
		if source, args, ok := unnested(rows); ok {
			return source, args
		}
	}
	one := "(?" + strings.Repeat(", ?", len(rows[0])-1) + ")"
	args := make([]any, 0, len(rows)*len(rows[0]))
	for _, row := range rows {
		args = append(args, row...)
	}
	return "VALUES " + one + strings.Repeat(", "+one, len(rows)-1), args
}

// unnested reports false unless each column has one type that fits an array.
func unnested(rows [][]any) (source string, args []any, ok bool) {
	arrays, args := make([]string, len(rows[0])), make([]any, len(rows[0]))
	for i, first := range rows[0] {
		arrays[i] = "?::bigint[]"
		switch first.(type) {
		case int:
			args[i], ok = columnOf[int](rows, i)
		case int64:
			args[i], ok = columnOf[int64](rows, i)
		case string:
			arrays[i] = "?::text[]"
			args[i], ok = columnOf[string](rows, i)
		default:
			arrays[i] = "?::bytea[]"
			args[i], ok = columnOf[[]byte](rows, i)
		}
		if !ok {
			return "", nil, false
		}
	}
	arrays[0] = sqlconn.Unsized(arrays[0]) // The longest array decides.
	return "SELECT * FROM unnest(" + strings.Join(arrays, ", ") + ")", args, true
}

func columnOf[T any](rows [][]any, i int) (column []T, ok bool) {
	column = make([]T, len(rows))
	for n, row := range rows {
		if column[n], ok = row[i].(T); !ok {
			return nil, false
		}
	}
	return column, true
}

// inSlots returns a comparison with a list of slots, and its arguments.
func (j *database) inSlots(slots []int) (string, []any) {
	if j.d.numbered {
		return "= ANY (" + sqlconn.Unsized("?::bigint[]") + "::bigint[])", []any{slots}
	}
	numbers := make([]string, len(slots))
	for i, n := range slots {
		numbers[i] = strconv.Itoa(n)
	}
	return "IN (" + strings.Join(numbers, ", ") + ")", nil
}

// selectByGid returns a query for the rows of some transactions, and its arguments.
func (j *database) selectByGid(gids [][]byte) (string, []any) {
	if j.d.numbered {
		// A plan for a nearly empty journal may scan it. The comment forces a new plan whenever the lookups have doubled.
		query := "SELECT found.* FROM unnest(" + sqlconn.Unsized("$1::bytea[]") + ") AS wanted (key), LATERAL (%sWHERE gid = wanted.key OFFSET 0) AS found /* plan %d */"
		return fmt.Sprintf(query, selectRow, bits.Len64(j.lookups.Add(uint64(len(gids)))|255)), []any{gids}
	}
	args := make([]any, len(gids))
	for i, gid := range gids {
		args[i] = gid
	}
	return selectRow + "WHERE gid IN (?" + strings.Repeat(", ?", len(gids)-1) + ")", args
}
