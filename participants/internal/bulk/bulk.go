// Package bulk reads and writes many rows of a table with one statement, on PostgreSQL, MySQL and SQLite.
//
// PostgreSQL gets one array for each column, so the text of a statement does not depend on the number of rows.
// The others get lists of placeholders, in as many statements as their limits require.
package bulk

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/lockstep-tx/lockstep/region/sqlconn"
	"github.com/lockstep-tx/lockstep/region/sqlrows"
)

// Dialect selects the database. The zero value is SQLite.
type Dialect struct{ PostgreSQL, MySQL bool }

const (
	// sqliteArguments is small because the driver binds n arguments in n² steps.
	sqliteArguments = 100
	mysqlArguments  = 10_000
	// statementBytes keeps a statement below MySQL's usual max_allowed_packet, even if every byte is escaped.
	statementBytes = 4 << 20
)

// Querier is a database or a transaction.
type Querier = sqlrows.Querier

// Table describes a table. It is safe for concurrent use, and must not be copied.
type Table struct {
	Dialect
	Name string
	// Columns are those of a written row. The first KeyColumns of them are the primary key.
	Columns    []string
	KeyColumns int

	plan Plan
}

// Keys marks where a query of Select compares a column with the keys, as in "WHERE id " + Keys.
const Keys = "IN (keys)"

// Select runs a query for some keys and calls scan for each row. args fill the query's placeholders, which are written as ? and
// must all come before Keys. An ORDER BY covers the whole result only if the keys are in that order too.
// A repeated key may repeat its rows. The columns must be texts, bytes, integers or booleans. sqlconn.ReadAhead can announce the query.
func Select[K string | int64](ctx context.Context, q Querier, t *Table, query string, args []any, keys []K, scan func(*sql.Rows) error) error {
	announcing := sqlconn.IsAnnouncing(ctx)
	if len(keys) == 0 || announcing && !t.PostgreSQL {
		return nil
	}
	if t.PostgreSQL {
		lookups := len(keys)
		if announcing { // The query itself is counted.
			lookups = 0
		}
		array := "$" + strconv.Itoa(len(args)+1) + "::text[]"
		if _, numeric := any(keys).([]int64); numeric {
			array = strings.Replace(array, "text", "bigint", 1)
		}
		// Each key gets its own lookup, in the keys' order. With = ANY and no statistics, the planner prefers to scan any index
		// that starts with another column of the query. OFFSET keeps it from flattening the subquery into such a join.
		query = numbered(strings.Replace(query, Keys, "= wanted.key", 1))
		query = "SELECT found.* FROM unnest(" + sqlconn.Unsized(array) + ") AS wanted (key), LATERAL (" + query + " OFFSET 0) AS found" + t.plan.Tag(lookups)
		args = append(slices.Clip(args), keys)
		if tx, ok := q.(*sql.Tx); ok && announcing { // It is cheaper than a query without rows.
			_, err := tx.ExecContext(sqlconn.Joined(ctx), query, args...)
			return err
		}
		return sqlrows.Each(sqlconn.Joined(ctx), q, query, args, scan)
	}
	for chunk := range slices.Chunk(keys, t.maxArguments()) {
		all := slices.Clip(args)
		for _, key := range chunk {
			all = append(all, key)
		}
		if err := sqlrows.Each(ctx, q, strings.Replace(query, Keys, "IN "+tuple(len(chunk)), 1), all, scan); err != nil {
			return err
		}
	}
	return nil
}

// EachRow is sqlrows.Each, for packages that may not import the shared layer.
func EachRow(ctx context.Context, q Querier, query string, args []any, scan func(*sql.Rows) error) error {
	return sqlrows.Each(ctx, q, query, args, scan)
}

type deferringKey struct{}

// Deferring returns a context in which the writes that return no count are sqlconn.Queued.
// If one fails, a later statement returns its error, and the whole transaction must be rolled back.
func Deferring(ctx context.Context) context.Context {
	return context.WithValue(ctx, deferringKey{}, true)
}

// Exec runs a write whose count is not needed. It follows Deferring.
func Exec(ctx context.Context, tx *sql.Tx, statement string, args ...any) error {
	if ctx.Value(deferringKey{}) != nil {
		ctx = sqlconn.Queued(ctx)
	}
	_, err := tx.ExecContext(ctx, statement, args...)
	return err
}

// Insert adds rows in the given order, and fails if a key exists. Values are of type string, int64 or bool.
func (t *Table) Insert(ctx context.Context, tx *sql.Tx, rows [][]any) error {
	return t.write(ctx, tx, "INSERT", "", rows, nil)
}

// InsertNew adds the rows whose keys do not exist, and returns their number.
func (t *Table) InsertNew(ctx context.Context, tx *sql.Tx, rows [][]any) (inserted int, _ error) {
	err := t.insertNew(ctx, tx, rows, &inserted)
	return inserted, err
}

// Ensure is InsertNew without the count.
func (t *Table) Ensure(ctx context.Context, tx *sql.Tx, rows [][]any) error {
	return t.insertNew(ctx, tx, rows, nil)
}

func (t *Table) insertNew(ctx context.Context, tx *sql.Tx, rows [][]any, inserted *int) error {
	if t.MySQL {
		return t.write(ctx, tx, "INSERT IGNORE", "", rows, inserted)
	}
	return t.write(ctx, tx, "INSERT", " ON CONFLICT DO NOTHING", rows, inserted)
}

// Upsert adds or replaces rows. Their keys must be distinct.
func (t *Table) Upsert(ctx context.Context, tx *sql.Tx, rows [][]any) error {
	return t.Merge(ctx, tx, rows, func(_, given string) string { return given })
}

// Merge is Upsert with a SQL expression that combines each stored value with the given one.
func (t *Table) Merge(ctx context.Context, tx *sql.Tx, rows [][]any, combine func(stored, given string) string) error {
	clause, given := " ON CONFLICT ("+strings.Join(t.Columns[:t.KeyColumns], ", ")+") DO UPDATE SET ", "excluded.%s"
	if t.MySQL {
		clause, given = " ON DUPLICATE KEY UPDATE ", "VALUES(%s)"
	}
	var assignments []string
	for _, column := range t.Columns[t.KeyColumns:] {
		assignments = append(assignments, column+" = "+combine(t.Name+"."+column, fmt.Sprintf(given, column)))
	}
	return t.write(ctx, tx, "INSERT", clause+strings.Join(assignments, ", "), rows, nil)
}

// write adds the number of affected rows to affected, unless that is nil.
func (t *Table) write(ctx context.Context, tx *sql.Tx, verb, suffix string, rows [][]any, affected *int) error {
	if affected == nil && ctx.Value(deferringKey{}) != nil {
		ctx = sqlconn.Queued(ctx)
	}
	for len(rows) > 0 {
		n := t.fit(rows)
		source, args := t.source(rows[:n])
		result, err := tx.ExecContext(ctx, verb+" INTO "+t.Name+" ("+strings.Join(t.Columns, ", ")+") "+source+suffix, args...)
		if err != nil {
			return fmt.Errorf("write %d rows to %s: %w", n, t.Name, err)
		}
		if rows = rows[n:]; affected == nil {
			continue
		}
		count, err := result.RowsAffected()
		if err != nil {
			return fmt.Errorf("count the rows written to %s: %w", t.Name, err)
		}
		*affected += int(count)
	}
	return nil
}

// fit returns how many of the rows one statement takes, at least 1.
func (t *Table) fit(rows [][]any) int {
	size := 0
	for i, row := range rows {
		for _, value := range row {
			if text, ok := value.(string); ok {
				size += len(text)
			}
		}
		if i > 0 && (size > statementBytes || !t.PostgreSQL && (i+1)*len(row) > t.maxArguments()) {
			return i
		}
	}
	return len(rows)
}

// source returns the part of an INSERT that supplies the rows, and its arguments.
func (t *Table) source(rows [][]any) (string, []any) {
	if !t.PostgreSQL {
		one := tuple(len(t.Columns))
		return "VALUES " + one + strings.Repeat(", "+one, len(rows)-1), slices.Concat(rows...)
	}
	arrays, args := make([]string, len(t.Columns)), make([]any, len(t.Columns))
	for i := range t.Columns {
		switch rows[0][i].(type) {
		case int64:
			arrays[i], args[i] = "?::bigint[]", column[int64](rows, i)
		case bool:
			arrays[i], args[i] = "?::boolean[]", column[bool](rows, i)
		default:
			arrays[i], args[i] = "?::text[]", column[string](rows, i)
		}
	}
	arrays[0] = sqlconn.Unsized(arrays[0]) // The longest array decides.
	return numbered("SELECT * FROM unnest(" + strings.Join(arrays, ", ") + ")"), args
}

func column[T any](rows [][]any, i int) []T {
	values := make([]T, len(rows))
	for n, row := range rows {
		values[n] = row[i].(T)
	}
	return values
}

func (d Dialect) maxArguments() int {
	if d.MySQL {
		return mysqlArguments
	}
	return sqliteArguments
}

func tuple(n int) string { return "(?" + strings.Repeat(", ?", n-1) + ")" }

// numbered replaces each ? with PostgreSQL's placeholder.
func numbered(statement string) string {
	var out strings.Builder
	for i, part := range strings.Split(statement, "?") {
		if i > 0 {
			out.WriteString("$" + strconv.Itoa(i))
		}
		out.WriteString(part)
	}
	return out.String()
}
