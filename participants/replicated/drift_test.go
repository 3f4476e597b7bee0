package replicated_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/region/arbiter/arbitertest"
)

func TestAlteredBalancesAreFoundAndRepaired(t *testing.T) {
	arbiter, _ := arbitertest.Start(t)
	onEachDatabase(t, func(t *testing.T, east, west *site) {
		s := newScanner(t, arbiter, east, west)
		east.do("paid", 100, "try", "confirm")
		s.wantNone(s.repair()) // ann was not open in west.
		west.want(900, 0, 100)

		west.exec("UPDATE credits SET free = free + 500")
		east.exec("UPDATE credits SET free = free - 300")
		east.do("lagging", 1, "try", "confirm")
		east.do("open", 10, "try")
		if found := s.scan(); len(found) != 2 || found[0].Account != ann || !strings.Contains(found[1].Text, "1400") {
			t.Fatalf("want one finding per region, got %+v", found)
		}
		s.wantNone(s.repair())
		east.want(889, 10, 101)
		west.want(900, 0, 100)

		east.exec("UPDATE credits SET free = 5000")
		wantError(t, east.call("forged", 2000, "try"), 409, "insufficient")
	})
}

func TestReplicaIsRepairedFromItsHome(t *testing.T) {
	arbiter, _ := arbitertest.Start(t)
	onEachDatabase(t, func(t *testing.T, east, west *site) {
		s := newScanner(t, arbiter, east, west)
		west.open(9000)
		east.do("paid", 100, "try", "confirm")
		west.do("paid", 100, "apply")
		east.do("lagging", 1, "try", "confirm")
		replica := west.ok("POST", "/lockstep/mend", fmt.Sprintf(`{"do":"export","account":%q}`, ann))
		east.fails("/lockstep/mend", fmt.Sprintf(`{"do":"import","account":%q,"source":%s}`, ann, replica), "only its home")
		s.wantNone(s.repair())
		west.want(900, 0, 100)

		// A replica that lags cannot repair its home.
		east.exec("DELETE FROM lockstep_account")
		if left := s.repair(); len(left) != 1 {
			t.Fatalf("want one finding for manual review, got %+v", left)
		}
		west.do("lagging", 1, "apply")
		s.wantNone(s.repair())

		// The balance still includes a posting that has lost both its entry and its barrier row.
		for _, at := range []*site{east, west} {
			at.exec("DELETE FROM lockstep_entry WHERE gid = 'paid'")
			at.exec("DELETE FROM " + at.p.Barrier().Table() + " WHERE gid = 'paid' AND op = 'confirm'")
			s.wantNone(s.repair())
			at.want(899, 0, 101)
		}
	})
}

// TestEveryAlterationIsFound derives alterations from the schema: each column changed, the row deleted, and a row inserted.
func TestEveryAlterationIsFound(t *testing.T) {
	arbiter, _ := arbitertest.Start(t)
	onEachDatabase(t, func(t *testing.T, east, west *site) {
		s := newScanner(t, arbiter, east, west)
		west.open(1000)
		east.do("paid", 100, "try", "confirm")
		west.do("paid", 100, "apply")
		for region, at := range map[string]*site{"home": east, "replica": west} {
			for _, table := range []string{"credits", "lockstep_account", "lockstep_entry"} {
				columns, original := at.onlyRow(table)
				for _, change := range alterations(columns, original) {
					t.Logf("%s, %s: %s", region, table, change.name)
					at.replaceRows(table, change.rows...)
					if left := s.repair(); (len(left) > 0) != change.stray {
						t.Fatalf("left for manual review: %+v", left)
					}
					east.want(900, 0, 100)
					west.want(900, 0, 100)
					at.replaceRows(table, original)
				}
			}
		}
		s.wantNone(s.scan())
	})
}

type alteration struct {
	name string
	rows [][]any
	// stray means that a row has a key that Lockstep never wrote. Only an operator may delete it.
	stray bool
}

func alterations(columns []string, original []any) []alteration {
	all := []alteration{{name: "delete the row"}}
	for i, column := range columns {
		row := slices.Clone(original)
		switch v := row[i].(type) {
		case int64:
			row[i] = v ^ 1
		case bool:
			row[i] = !v
		default:
			row[i] = fmt.Sprintf("%sx", v)
		}
		key := slices.Contains([]string{"id", "gid", "branch_id"}, column)
		all = append(all, alteration{"change " + column, [][]any{row}, key})
		if key {
			all = append(all, alteration{"insert a copy with another " + column, [][]any{original, row}, true})
		}
	}
	return all
}

func (s *site) onlyRow(table string) (columns []string, values []any) {
	rows, err := s.db.Query("SELECT * FROM " + table)
	must(s.t, err)
	columns, err = rows.Columns()
	must(s.t, errors.Join(err, rows.Close()))
	values, pointers := make([]any, len(columns)), make([]any, len(columns))
	for i := range values {
		pointers[i] = &values[i]
	}
	must(s.t, s.db.QueryRow("SELECT * FROM "+table).Scan(pointers...))
	return columns, values
}

func (s *site) replaceRows(table string, rows ...[]any) {
	s.exec("DELETE FROM " + table)
	for _, row := range rows {
		s.exec("INSERT INTO "+table+" VALUES (?"+strings.Repeat(", ?", len(row)-1)+")", row...)
	}
}
