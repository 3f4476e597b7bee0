// Package pgload fills empty PostgreSQL tables quickly, for benchmarks.
package pgload

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5"
	"golang.org/x/sync/errgroup"
)

const chunkBytes = 1 << 20

// Loader streams rows into empty tables with COPY, and builds their indexes afterwards.
type Loader struct {
	loads   errgroup.Group
	start   func(table string, columns int, rows *io.PipeReader)
	streams map[string]*stream
}

type stream struct {
	text bytes.Buffer
	pipe *io.PipeWriter
}

// New returns a loader for one database. Call Close after the last row.
func New(ctx context.Context, url string) *Loader {
	l := &Loader{streams: map[string]*stream{}}
	l.start = func(table string, columns int, rows *io.PipeReader) {
		l.loads.Go(func() error {
			if err := errors.Join(load(ctx, url, table, columns, rows), rows.Close()); err != nil {
				return fmt.Errorf("load %s: %w", table, err)
			}
			return nil
		})
	}
	return l
}

var escaper = strings.NewReplacer(`\`, `\\`, "\n", `\n`, "\r", `\r`, "\t", `\t`)

// Add takes the values of a table's first columns, without a generated id.
func (l *Loader) Add(table string, row []any) {
	s := l.streams[table]
	if s == nil {
		reader, writer := io.Pipe()
		s = &stream{pipe: writer}
		l.streams[table] = s
		l.start(table, len(row), reader)
	}
	line := s.text.AvailableBuffer()
	for _, value := range row {
		switch v := value.(type) {
		case string:
			line = append(line, escaper.Replace(v)...)
		case int64:
			line = strconv.AppendInt(line, v, 10)
		case []byte:
			line = hex.AppendEncode(append(line, `\\x`...), v)
		default:
			line = fmt.Append(line, v)
		}
		line = append(line, '\t')
	}
	line[len(line)-1] = '\n'
	s.text.Write(line)
	if s.text.Len() >= chunkBytes {
		s.flush()
	}
}

func (s *stream) flush() {
	if _, err := s.text.WriteTo(s.pipe); err != nil {
		s.text.Reset() // The load has failed, and Close returns the cause.
	}
}

// Close waits for the indexes, and returns the first error of any table.
func (l *Loader) Close() error {
	for _, s := range l.streams {
		s.flush()
		l.loads.Go(s.pipe.Close)
	}
	return l.loads.Wait()
}

const (
	selectColumns = `SELECT array_to_string((array_agg(attname ORDER BY attnum))[:$2], ', ') FROM pg_attribute
		WHERE attrelid = $1::text::regclass AND attnum > 0 AND NOT (attname = 'id' AND atttypid = 'bigint'::regtype)`
	// selectIndexes returns the statements that drop and recreate a table's indexes.
	selectIndexes = `SELECT
		string_agg(coalesce('ALTER TABLE ' || $1::text || ' DROP CONSTRAINT ' || conname, 'DROP INDEX ' || indexrelid::regclass), ';'),
		string_agg(coalesce('ALTER TABLE ' || $1::text || ' ADD CONSTRAINT ' || conname || ' ' || pg_get_constraintdef(c.oid), pg_get_indexdef(indexrelid)), ';' ORDER BY indexrelid)
		FROM pg_index LEFT JOIN pg_constraint c ON conindid = indexrelid WHERE indrelid = $1::text::regclass`
)

func load(ctx context.Context, url, table string, count int, rows io.Reader) (err error) {
	conn, err := pgx.Connect(ctx, url)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, conn.Close(ctx)) }()
	var columns, drop, create string
	var used bool
	if err := errors.Join(
		conn.QueryRow(ctx, selectColumns, table, count).Scan(&columns),
		conn.QueryRow(ctx, selectIndexes, table).Scan(&drop, &create),
		conn.QueryRow(ctx, "SELECT EXISTS (SELECT FROM "+table+")").Scan(&used),
	); err != nil {
		return fmt.Errorf("describe the table: %w", err)
	}
	if used {
		return errors.New("the table is not empty")
	}
	// FREEZE spares a later vacuum, and requires the TRUNCATE in the same transaction.
	if _, err := conn.Exec(ctx, "SET maintenance_work_mem = '512MB'; SET max_parallel_maintenance_workers = 0; BEGIN; TRUNCATE "+table+";"+drop); err != nil {
		return fmt.Errorf("drop the indexes: %w", err)
	}
	if _, err := conn.PgConn().CopyFrom(ctx, rows, "COPY "+table+" ("+columns+") FROM STDIN (FREEZE)"); err != nil {
		return fmt.Errorf("copy the rows: %w", err)
	}
	if _, err := conn.Exec(ctx, create+"; COMMIT"); err != nil {
		return fmt.Errorf("create the indexes: %w", err)
	}
	_, err = conn.Exec(ctx, "VACUUM ANALYZE "+table)
	return err
}
