package sqlformat

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"strconv"
	"sync"
	"weak"

	"github.com/lockstep-tx/lockstep/region/format"
	"github.com/lockstep-tx/lockstep/region/rowdiff"
)

// This file finds markers that were altered while the process ran. Lockstep only raises a marker, so the highest version that the
// process has seen is a lower bound. Regions cannot be compared instead, because their markers differ during an upgrade.

// RepairAction is the rowdiff.Fault.Repair that Restore serves.
const RepairAction = "format"

type markerKey struct {
	table, name       string
	postgreSQL, mySQL bool
}

type seenMarker struct {
	// supported has the newest version that the process has asked about.
	supported format.Format
	// version is the highest that it has seen and supports.
	version int
}

// seen is by database, because a Table is made anew for each use. It keeps no database alive.
var seen = struct {
	sync.Mutex
	markers map[weak.Pointer[sql.DB]]map[markerKey]seenMarker
}{markers: map[weak.Pointer[sql.DB]]map[markerKey]seenMarker{}}

func (t Table) remember(f format.Format, stored string) {
	seen.Lock()
	defer seen.Unlock()
	db := weak.Make(t.DB)
	if seen.markers[db] == nil {
		seen.markers[db] = map[markerKey]seenMarker{}
		runtime.AddCleanup(t.DB, forget, db)
	}
	key := markerKey{t.Name, f.Name, t.PostgreSQL, t.MySQL}
	m := seen.markers[db][key]
	if f.Version > m.supported.Version {
		m.supported = f
	}
	if version, err := strconv.Atoi(stored); err == nil && version <= m.supported.Version {
		m.version = max(m.version, version)
	}
	seen.markers[db][key] = m
}

func forget(db weak.Pointer[sql.DB]) {
	seen.Lock()
	defer seen.Unlock()
	delete(seen.markers, db)
}

// eachSeen visits the markers that this process has seen in a database, in a fixed order.
func eachSeen(db *sql.DB, visit func(Table, seenMarker) error) error {
	seen.Lock()
	markers := maps.Clone(seen.markers[weak.Make(db)])
	seen.Unlock()
	byName := func(a, b markerKey) int { return cmp.Or(cmp.Compare(a.table, b.table), cmp.Compare(a.name, b.name)) }
	for _, key := range slices.SortedFunc(maps.Keys(markers), byName) {
		if m := markers[key]; m.version > 0 {
			if err := visit(Table{db, key.table, key.postgreSQL, key.mySQL}, m); err != nil {
				return err
			}
		}
	}
	return nil
}

// Faults lists the markers that are lost, lower than this process has seen them, or newer than it supports.
func Faults(ctx context.Context, db *sql.DB) (faults []rowdiff.Fault, err error) {
	err = eachSeen(db, func(t Table, m seenMarker) error {
		stored := rowdiff.Missing
		err := db.QueryRowContext(ctx, "SELECT version FROM "+t.Name+" WHERE name = "+t.placeholder(), m.supported.Name).Scan(&stored)
		if IsDenied(err) { // A user may be allowed to add a marker, but not to read it.
			return nil
		} else if err != nil && !errors.Is(err, sql.ErrNoRows) && !IsMissingTable(err) {
			return m.supported.Unreadable("table "+t.Name, err)
		}
		fault := rowdiff.Fault{Row: t.Name + " " + m.supported.Name, Differences: []rowdiff.Difference{rowdiff.Of(t.Name+".version", stored, m.version)}}
		switch version, err := strconv.Atoi(stored); {
		case err == nil && version >= m.version && version <= m.supported.Version:
			t.remember(m.supported, stored)
			return nil
		case stored == rowdiff.Missing, err == nil && version < m.version:
			fault.Problem, fault.Repair = "the format marker was lost or lowered, so an older release could start on this data", RepairAction
		default:
			fault.Problem = "the format marker has a version that this participant does not support, so it cannot restart; upgrade it, or restore the row if it was altered"
		}
		faults = append(faults, fault)
		return nil
	})
	return faults, err
}

// Restore raises each marker to the version that this process has seen.
func Restore(ctx context.Context, db *sql.DB) error {
	return eachSeen(db, func(t Table, m seenMarker) error {
		f := m.supported
		f.Version = m.version
		err := t.Raise(ctx, f)
		if IsMissingTable(err) {
			if err = t.mark(ctx, f); err == nil {
				err = t.Raise(ctx, f)
			}
		}
		if err != nil {
			return fmt.Errorf("restore the format markers: %w", err)
		}
		return nil
	})
}
