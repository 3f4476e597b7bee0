// Package sqlrows runs a query and reads its rows. Every function closes the rows before it returns.
package sqlrows

import (
	"context"
	"database/sql"
	"errors"
)

// Querier is a database, a connection or a transaction.
type Querier interface {
	QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error)
}

// Each calls visit for each row and stops at the first error. It returns that error unwrapped, unless closing the rows also fails.
func Each(ctx context.Context, q Querier, query string, args []any, visit func(*sql.Rows) error) (err error) {
	rows, err := q.QueryContext(ctx, query, args...)
	if err != nil {
		return err
	}
	defer func() {
		if closeErr := rows.Close(); closeErr != nil {
			err = errors.Join(err, closeErr)
		}
	}()
	for rows.Next() {
		if err := visit(rows); err != nil {
			return err
		}
	}
	return rows.Err()
}

// Collect returns one value per row, which scan fills in. The slice is nil if there are no rows or scan fails.
// If the database fails partway, Collect returns the earlier rows with the error.
func Collect[T any](ctx context.Context, q Querier, query string, args []any, scan func(*sql.Rows, *T) error) ([]T, error) {
	var values []T
	err := Each(ctx, q, query, args, func(rows *sql.Rows) error {
		var value T
		if err := scan(rows, &value); err != nil {
			values = nil
			return err
		}
		values = append(values, value)
		return nil
	})
	return values, err
}

// Column is Collect for a query with one column.
func Column[T any](ctx context.Context, q Querier, query string, args ...any) ([]T, error) {
	return Collect(ctx, q, query, args, func(rows *sql.Rows, value *T) error { return rows.Scan(value) })
}

// Map reads a query with two columns, a key and a value. The map is nil only on an error.
func Map[K comparable, V any](ctx context.Context, q Querier, query string, args ...any) (map[K]V, error) {
	values := map[K]V{}
	err := Each(ctx, q, query, args, func(rows *sql.Rows) error {
		var key K
		var value V
		if err := rows.Scan(&key, &value); err != nil {
			return err
		}
		values[key] = value
		return nil
	})
	if err != nil {
		return nil, err
	}
	return values, nil
}
