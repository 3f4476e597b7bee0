package check

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"time"
)

// queryLimit bounds one invariant.
const queryLimit = 30 * time.Second

// Rows is the result of an invariant's query.
type Rows struct {
	Columns []string `json:"columns,omitempty"`
	// First are the first rows, and Count is the number of all.
	First [][]string `json:"first,omitempty"`
	Count int        `json:"count"`
}

// Query runs a team's query in a read-only transaction.
func Query(ctx context.Context, address, query string) (result Rows, _ error) {
	ctx, cancel := context.WithTimeout(ctx, queryLimit)
	defer cancel()
	err := reading(ctx, address, func(tx *sql.Tx, kind string) (err error) {
		if kind == "sqlite" { // Its driver would run several statements, and return the rows of only the last.
			query = "SELECT * FROM (\n" + strings.TrimRight(query, "; \t\r\n") + "\n)"
		}
		if kind == "mysql" { // A statement such as DROP TABLE would commit the read-only transaction, and then run.
			if _, err := tx.ExecContext(ctx, "SET SESSION TRANSACTION READ ONLY"); err != nil {
				return fmt.Errorf("make the session read-only: %w", err)
			}
		}
		rows, err := tx.QueryContext(ctx, query)
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, rows.Close()) }()
		return result.read(rows)
	})
	return result, err
}

func (r *Rows) read(rows *sql.Rows) (err error) {
	if r.Columns, err = rows.Columns(); err != nil {
		return err
	}
	cells := make([]sql.NullString, len(r.Columns))
	targets := make([]any, len(cells))
	for i := range cells {
		targets[i] = &cells[i]
	}
	for rows.Next() {
		if r.Count++; len(r.First) == violationsMax {
			continue
		}
		if err := rows.Scan(targets...); err != nil {
			return err
		}
		r.First = append(r.First, texts(cells))
	}
	if rows.Err() == nil && len(r.Columns) == 0 {
		return errors.New("it is not a query, because it returns no column")
	}
	return rows.Err()
}

func texts(cells []sql.NullString) (row []string) {
	for _, cell := range cells {
		text := "NULL"
		if cell.Valid {
			text = fmt.Sprintf("%.200s", strings.TrimRight(cell.String, " ")) // A CHAR column is padded.
		}
		row = append(row, text)
	}
	return row
}
