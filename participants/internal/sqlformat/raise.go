package sqlformat

import (
	"context"
	"fmt"

	"github.com/lockstep-tx/lockstep/region/format"
)

// Raise sets an existing marker to f.Version. It writes only if the marker is lower.
func (t Table) Raise(ctx context.Context, f format.Format) error {
	var version int
	err := t.DB.QueryRowContext(ctx, "SELECT version FROM "+t.Name+" WHERE name = "+t.placeholder(), f.Name).Scan(&version)
	if err == nil && version < f.Version {
		_, err = t.DB.ExecContext(ctx, fmt.Sprintf("UPDATE %s SET version = %d WHERE name = %s AND version < %[2]d", t.Name, f.Version, t.placeholder()), f.Name)
	}
	if err != nil {
		return fmt.Errorf("raise the format version of %s in table %s: %w", f.Title, t.Name, err)
	}
	return nil
}
