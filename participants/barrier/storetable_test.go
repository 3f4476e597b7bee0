package barrier

import (
	"errors"
	"fmt"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
)

func TestOnlyTheStoreTablesFailuresAreBlamedOnIt(t *testing.T) {
	for _, c := range []struct {
		code, message      string
		untrusted, noTable bool
	}{
		{"22P02", `invalid input syntax for type integer: "` + laneDiffersText + `"`, true, false},
		{"42501", "permission denied for table lockstep_store", false, true},
		{"42P01", `relation "dtm_barrier.lockstep_store" does not exist`, false, true},
		{"22P02", `invalid input syntax for type integer: "x"`, false, false},
		{"22012", "division by zero", false, false},
		{"42501", "permission denied for table lockstep_entry", false, false},
		{"42P01", `relation "members" does not exist`, false, false},
	} {
		cause := &pgconn.PgError{Code: c.code, Message: c.message}
		err := laneError(fmt.Errorf("write table lockstep_store: %w", cause))
		if errors.Is(err, ErrUntrusted) != c.untrusted || errors.Is(err, ErrNoStoreTable) != c.noTable || !errors.Is(err, cause) {
			t.Errorf("%s became %v", c.message, err)
		}
	}
}
