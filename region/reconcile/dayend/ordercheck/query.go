package ordercheck

import (
	"context"
	"database/sql"
	"encoding/csv"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/participants/sqldb"
)

// open does not use sqldb for SQLite, which would create a missing file and change its journal mode.
func (s Source) open(ctx context.Context) (*sql.DB, error) {
	path, isSQLite := strings.CutPrefix(s.Database, "sqlite:")
	if !isSQLite {
		db, _, err := sqldb.Open(ctx, s.Database)
		return db, err
	}
	path, err := filepath.Abs(path)
	if err == nil {
		_, err = os.Stat(path)
	}
	if err != nil {
		return nil, err
	}
	return sql.Open("sqlite", (&url.URL{Scheme: "file", Path: path, RawQuery: "mode=ro&_pragma=query_only(1)&_pragma=busy_timeout(10000)"}).String())
}

// export runs the query in a read-only transaction and writes its result to s.File.
func (s Source) export(ctx context.Context) (err error) {
	db, err := s.open(ctx)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	tx, err := db.BeginTx(ctx, &sql.TxOptions{ReadOnly: true})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, tx.Rollback()) }()
	rows, err := tx.QueryContext(ctx, s.Query)
	if err != nil {
		return fmt.Errorf("--query: %w", err)
	}
	defer func() { err = errors.Join(err, rows.Err(), rows.Close()) }()
	f, err := os.Create(s.File)
	if err != nil {
		return err
	}
	w := csv.NewWriter(f)
	err = writeRows(w, rows)
	w.Flush()
	return errors.Join(err, w.Error(), f.Close())
}

func writeRows(w *csv.Writer, rows *sql.Rows) error {
	types, err := rows.ColumnTypes()
	if err != nil {
		return err
	}
	cells, values, targets := make([]string, len(types)), make([]any, len(types)), make([]any, len(types))
	for i := range types {
		cells[i], targets[i] = types[i].Name(), &values[i]
	}
	if err := w.Write(cells); err != nil {
		return err
	}
	for rows.Next() {
		if err := rows.Scan(targets...); err != nil {
			return err
		}
		for i, v := range values {
			cells[i] = cell(v, types[i].DatabaseTypeName())
		}
		if err := w.Write(cells); err != nil {
			return err
		}
	}
	return nil
}

func cell(value any, columnType string) string {
	switch v := value.(type) {
	case nil:
		return ""
	case []byte:
		return string(v)
	case float64:
		return strconv.FormatFloat(v, 'g', 15, 64)
	case time.Time:
		if v.Location() == time.UTC && columnType != "TIMESTAMPTZ" { // drivers label times without a zone as UTC
			return v.Format("2006-01-02 15:04:05.999")
		}
		return v.Format(time.RFC3339Nano)
	}
	return fmt.Sprint(value)
}
