package sqlrows

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"io"
	"reflect"
	"testing"
)

var errBroken = errors.New("broken")

// script is a driver that answers one query with fixed rows and errors.
type script struct {
	driver.Connector
	driver.Conn
	columns                     int
	values                      []driver.Value
	queryErr, readErr, closeErr error
}

func (s *script) Connect(context.Context) (driver.Conn, error) { return s, nil }
func (s *script) Close() error                                 { return nil }
func (s *script) QueryContext(context.Context, string, []driver.NamedValue) (driver.Rows, error) {
	return scriptRows{s}, s.queryErr
}

type scriptRows struct{ *script }

func (r scriptRows) Columns() []string { return make([]string, r.columns) }
func (r scriptRows) Close() error      { return r.closeErr }
func (r scriptRows) Next(row []driver.Value) error {
	if len(r.values) > 0 {
		r.values = r.values[copy(row, r.values):]
		return nil
	}
	if r.readErr != nil {
		return r.readErr
	}
	return io.EOF
}

func open(t *testing.T, s script, columns int) *sql.DB {
	s.columns = columns
	db := sql.OpenDB(&s)
	t.Cleanup(func() {
		if err := db.Close(); err != nil {
			t.Error(err)
		}
	})
	return db
}

func TestColumnAndMap(t *testing.T) {
	for name, c := range map[string]struct {
		script script
		column []int
		pairs  map[int]int
		fails  bool
	}{
		"rows":        {script: script{values: []driver.Value{"1", "2", "3", "4"}}, column: []int{1, 2, 3, 4}, pairs: map[int]int{1: 2, 3: 4}},
		"no rows":     {pairs: map[int]int{}},
		"query fails": {script: script{queryErr: errBroken}, fails: true},
		"scan fails":  {script: script{values: []driver.Value{"1", "x"}}, fails: true},
		"read fails":  {script: script{values: []driver.Value{"1", "2"}, readErr: errBroken}, column: []int{1, 2}, fails: true},
	} {
		column, err := Column[int](t.Context(), open(t, c.script, 1), "")
		if !reflect.DeepEqual(column, c.column) || (err != nil) != c.fails {
			t.Errorf("%s: Column returned %#v, %v", name, column, err)
		}
		pairs, err := Map[int, int](t.Context(), open(t, c.script, 2), "")
		if !reflect.DeepEqual(pairs, c.pairs) || (err != nil) != c.fails {
			t.Errorf("%s: Map returned %#v, %v", name, pairs, err)
		}
	}
}

func TestEachStopsAndClosesAtTheFirstError(t *testing.T) {
	stop := errors.New("stop")
	for closeErr, want := range map[error]error{nil: stop, errBroken: errors.Join(stop, errBroken)} {
		db := open(t, script{values: []driver.Value{"1", "2"}, closeErr: closeErr}, 1)
		visits := 0
		err := Each(t.Context(), db, "", nil, func(*sql.Rows) error {
			visits++
			return stop
		})
		if !reflect.DeepEqual(err, want) {
			t.Errorf("got %#v, want %#v", err, want)
		}
		if inUse := db.Stats().InUse; visits != 1 || inUse != 0 {
			t.Errorf("%d visits and %d connections in use, want 1 and 0", visits, inUse)
		}
	}
}
