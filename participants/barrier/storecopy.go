package barrier

import (
	"context"
	"errors"

	"github.com/lockstep-tx/lockstep/region/storecheck"
)

// IsRestoredCopy reports whether lockstep backup restore has loaded this database for a copy, such as staging.
// The addresses in it are then the original's, so a service should not send them anything.
func (b *Barrier) IsRestoredCopy(ctx context.Context) (bool, error) {
	var marks int
	query := "SELECT count(*) FROM " + b.storeTable.Name + " WHERE name LIKE '" + storecheck.CopyTokenPrefix + "%'"
	err := b.storeError("read", Reading(b.db).QueryRowContext(ctx, query).Scan(&marks))
	if errors.Is(err, ErrNoStoreTable) { // A copy's coordinators cannot find their token either, and so send no call.
		return false, nil
	}
	return marks > 0, err
}
