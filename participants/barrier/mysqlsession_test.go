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
