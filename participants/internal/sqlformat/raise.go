package sqlformat

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strconv"

	"github.com/lockstep-tx/lockstep/region/format"
)

// Raise sets a marker to f.Version, and adds it if it was lost. It writes only if the marker is missing or lower.
func (t Table) Raise(ctx context.Context, f format.Format) error {
	var version int
	err := t.DB.QueryRowContext(ctx, "SELECT version FROM "+t.Name+" WHERE name = "+t.placeholder(), f.Name).Scan(&version)
	if errors.Is(err, sql.ErrNoRows) {
		err = t.insert(ctx, f)
	}
	if err == nil && version < f.Version {
		_, err = t.DB.ExecContext(ctx, fmt.Sprintf("UPDATE %s SET version = %d WHERE name = %s AND version < %[2]d", t.Name, f.Version, t.placeholder()), f.Name)
	}
	if err != nil {
		return fmt.Errorf("raise the format version of %s in table %s: %w", f.Title, t.Name, err)
	}
	t.remember(f, strconv.Itoa(max(version, f.Version)))
	return nil
}

// Has reports whether a marker is at least f.Version. It is false if the marker is missing, or hidden from the database user.
func (t Table) Has(ctx context.Context, f format.Format) (bool, error) {
	var version int
	err := t.DB.QueryRowContext(ctx, "SELECT version FROM "+t.Name+" WHERE name = "+t.placeholder(), f.Name).Scan(&version)
	if err != nil && !errors.Is(err, sql.ErrNoRows) && !IsMissingTable(err) && !IsDenied(err) {
		return false, f.Unreadable("table "+t.Name, err)
	}
	return version >= f.Version, nil
}
