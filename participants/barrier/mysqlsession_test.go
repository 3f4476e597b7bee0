//go:build servers

package barrier_test

import (
	"database/sql"
	"net/url"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/participants/barrier"
)

func tryOnce(t *testing.T, c counter) {
	t.Helper()
	call := &barrier.Call{TransType: "tcc", Gid: "g", BranchID: "1", Op: barrier.OpTry}
	if _, err := c.b.Do(t.Context(), call, func(*sql.Tx) error { return nil }); err != nil {
		t.Fatal(err)
	}
}

func TestTheAgeOfARowDoesNotDependOnMySQLsTimeZone(t *testing.T) {
	for _, zone := range []string{"'+08:00'", "'-08:00'"} {
		p := freshPlace(t, barrier.MySQL)
		p.url += "?time_zone=" + url.QueryEscape(zone)
		c := p.open(t, barrier.Options{})
		tryOnce(t, c)
		for offset, want := range map[time.Duration]int{-time.Hour: 0, time.Hour: 1} {
			if old, _, err := c.b.RowsBefore(t.Context(), time.Now().Add(offset), 0, 10); err != nil || len(old) != want {
				t.Errorf("zone %s: %d rows are older than now%+v, want %d (%v)", zone, len(old), offset, want, err)
			}
		}
	}
}

func TestCallsLeaveAMySQLSessionAndItsRowsAsTheyWere(t *testing.T) {
	p := freshPlace(t, barrier.MySQL)
	p.url += "?wait_timeout=777&innodb_lock_wait_timeout=77"
	c := p.open(t, barrier.Options{})
	c.db.SetMaxOpenConns(1)
	tryOnce(t, c)
	tryOnce(t, c)
	var got string
	err := c.db.QueryRowContext(t.Context(), c.sql("SELECT concat_ws(' ', @@wait_timeout, @@innodb_lock_wait_timeout, count(*)) FROM {barrier}")).Scan(&got)
	if err != nil || got != "777 77 1" {
		t.Errorf("the limits and the number of rows are %q (%v)", got, err)
	}
}

// A repeat inserts a row so that its commit waits for the standby. If it kept its locks meanwhile, concurrent repeats would
// deadlock each other again and again.
func TestARepeatHoldsNoLocksWhileItWaitsToWrite(t *testing.T) {
	c := freshPlace(t, barrier.MySQL).open(t, barrier.Options{})
	tryOnce(t, c)
	other, err := c.db.BeginTx(t.Context(), &sql.TxOptions{Isolation: sql.LevelRepeatableRead})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := other.ExecContext(t.Context(), c.sql("SELECT id FROM {barrier} WHERE gid = 'z' FOR UPDATE")); err != nil {
		t.Fatalf("lock the gap after the last row: %v", err)
	}
	repeated := make(chan error, 1)
	go func() {
		_, err := c.b.Do(t.Context(), &barrier.Call{TransType: "tcc", Gid: "g", BranchID: "1", Op: barrier.OpTry}, nil)
		repeated <- err
	}()
	for waits := false; !waits; {
		select {
		case err := <-repeated:
			t.Fatalf("the repeat ended without waiting to write: %v", err)
		case <-time.After(10 * time.Millisecond):
		}
		const query = "SELECT count(*) > 0 FROM information_schema.processlist WHERE info LIKE ?"
		if err := c.db.QueryRowContext(t.Context(), query, "INSERT INTO "+c.b.Table()+" %standby-%").Scan(&waits); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := other.ExecContext(t.Context(), c.sql("SELECT id FROM {barrier} WHERE gid = 'g' AND branch_id = '1' AND op = 'try' AND barrier_id = '01' FOR UPDATE NOWAIT")); err != nil {
		t.Errorf("the waiting repeat still locks its row: %v", err)
	}
	if err := other.Rollback(); err != nil {
		t.Error(err)
	}
	if err := <-repeated; err != nil {
		t.Errorf("the repeat failed: %v", err)
	}
}
