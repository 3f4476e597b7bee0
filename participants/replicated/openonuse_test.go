package replicated_test

import (
	"database/sql"
	"errors"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/participants/replicated"
)

func TestReadReturnsTheVerifiedState(t *testing.T) {
	t.Parallel()
	onEachDatabase(t, func(t *testing.T, east, west *site) {
		east.do("g", 100, "try")
		east.exec("UPDATE credits SET free = 1")
		if got, home, err := east.accounts.Read(t.Context(), ann); err != nil || !home || got != (credits{Free: 900, Held: 100}) {
			t.Errorf("east: %+v, home %v, %v", got, home, err)
		}
		if _, home, err := west.accounts.Read(t.Context(), ann); !errors.Is(err, sql.ErrNoRows) || home {
			t.Errorf("west: home %v, %v", home, err)
		}
	})
}

func TestOpenOnUseNeverStartsAnAccountOver(t *testing.T) {
	t.Parallel()
	onEachDatabase(t, func(t *testing.T, _, west *site) {
		table := west.table()
		table.OpenOnUse = true
		west.p = branch.New(west.p.Barrier(), branch.Options{})
		t.Cleanup(west.p.Close)
		accounts, err := replicated.New(t.Context(), west.p, table)
		must(t, err)
		replicated.Handle(accounts, "spend", spend)

		west.do("first", 100, "apply")
		west.want(-100, 0, 100)
		_, _, err = accounts.Read(t.Context(), ann) // Read-ahead now expects the record.
		must(t, err)
		for _, table := range []string{"lockstep_account", "credits"} {
			west.exec("DELETE FROM " + table)
			wantError(t, west.call("second", 1, "apply"), 500, "altered outside")
			_, _, err = accounts.Read(t.Context(), ann)
			wantError(t, err, 500, "altered outside")
		}
	})
}
