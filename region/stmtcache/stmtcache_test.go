package stmtcache

import (
	"context"
	"database/sql/driver"
	"fmt"
	"testing"

	"modernc.org/sqlite"
)

type counting struct {
	driverConn
	prepared int
}

func (c *counting) PrepareContext(ctx context.Context, query string) (driver.Stmt, error) {
	c.prepared++
	return c.driverConn.PrepareContext(ctx, query)
}

func TestStatementsAreReusedWithoutSharingState(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	raw, err := (&sqlite.Driver{}).Open(":memory:")
	must(err)
	counter := &counting{driverConn: raw.(driverConn)}
	Enable()
	wrapped, err := Wrap(counter)
	must(err)
	c := wrapped.(*conn)
	exec := func(query string, n int64) error {
		_, err := c.ExecContext(t.Context(), query, []driver.NamedValue{{Ordinal: 1, Value: n}})
		return err
	}
	from := func(n int64) driver.Rows {
		rows, err := c.QueryContext(t.Context(), "SELECT * FROM t WHERE n >= ? ORDER BY n", []driver.NamedValue{{Ordinal: 1, Value: n}})
		must(err)
		return rows
	}
	wantFirst := func(rows driver.Rows, want string) {
		t.Helper()
		got := make([]driver.Value, len(rows.Columns()))
		must(rows.Next(got))
		must(rows.Close())
		if fmt.Sprint(got) != want {
			t.Errorf("read %v, want %s", got, want)
		}
	}
	const insert = "INSERT INTO t (n) VALUES (?)"
	must(exec("CREATE TABLE t (n integer PRIMARY KEY)", 0))
	for n := range int64(3) {
		must(exec(insert, n))
		wantFirst(from(0), "[0]")
	}
	if counter.prepared != 2 {
		t.Errorf("two statements were prepared %d times", counter.prepared)
	}

	outer := from(1)
	wantFirst(from(2), "[2]")
	wantFirst(outer, "[1]")

	if exec(insert, 2) == nil {
		t.Error("a duplicate key was accepted")
	}
	must(exec(insert, 3))
	must(exec("ALTER TABLE t ADD COLUMN m integer DEFAULT 7", 0))
	wantFirst(from(3), "[3 7]")

	for n := range 2 * maxStatements {
		must(exec(fmt.Sprint("SELECT ", n), 0))
	}
	if len(c.idle) != maxStatements {
		t.Errorf("%d statements are kept", len(c.idle))
	}
	must(c.Close())
}
