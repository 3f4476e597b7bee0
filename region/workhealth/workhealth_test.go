package workhealth

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5/pgconn"
)

var errFull = fmt.Errorf("write: %w", &pgconn.PgError{Code: "53100", Message: "No space left on device"})

func TestOnlyLastingFailuresAreAFault(t *testing.T) {
	// f is a failure, s a success, t a timeout, and each dot a second.
	for results, want := range map[string]bool{
		"f.f.f":                           true,
		"fsss.fsss.fsss":                  true,
		"f.f.f......t":                    true,
		"fffff...":                        false,
		"t.t.t.t":                         false,
		"f.f.f.....s":                     false,
		"f.f.f" + strings.Repeat(".", 30): false,
		strings.Repeat(strings.Repeat("s", 50)+".f", 9): false,
	} {
		synctest.Test(t, func(t *testing.T) {
			var tracker Tracker
			for _, result := range results {
				if result == '.' {
					time.Sleep(time.Second)
				} else {
					tracker.Note(map[rune]error{'f': errFull, 't': context.DeadlineExceeded}[result])
				}
			}
			if got := tracker.Fault(); (got != nil) != want {
				t.Errorf("%s: the fault is %+v", results, got)
			}
		})
	}
}

func TestAFaultKeepsTheServersMessageWithoutValues(t *testing.T) {
	for _, c := range []struct {
		err      error
		want     string
		ofServer bool
	}{
		{errFull, "No space left", true},
		{&mysql.MySQLError{Number: 1114, Message: "The table 'x' is full"}, "is full", true},
		{&pgconn.PgError{Code: "42501", Message: "permission denied for table x"}, "permission denied", false},
		{&pgconn.PgError{Code: "22P02", Message: "invalid input: secret"}, "22P02", false},
		{&mysql.MySQLError{Number: 1062, Message: "Duplicate entry 'secret'"}, "rejects a value", false},
		{&pgconn.PgError{Code: "57014", Message: "canceling statement due to statement timeout"}, "statement timeout", false},
		{&pgconn.PgError{Code: "57014", Message: "canceling statement due to user request"}, "", false},
		{&pgconn.PgError{Code: "40001"}, "", false},
	} {
		got, counts := faultIn(c.err)
		if counts != (c.want != "") || !strings.Contains(got.Cause, c.want) || strings.Contains(got.Cause, "secret") || got.OfServer != c.ofServer {
			t.Errorf("%v: %+v, counts: %v", c.err, got, counts)
		}
	}
}

func TestALesserErrorDoesNotHideAFullDisk(t *testing.T) {
	var s series
	for second, ofServer := range []bool{true, true, false} {
		s = s.afterFailure(Fault{OfServer: ofServer}, time.Unix(int64(second), 0))
	}
	if got := s.fault(s.last); got == nil || !got.OfServer {
		t.Errorf("the fault is %+v", got)
	}
}
