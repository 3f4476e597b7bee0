package bench

import (
	"context"
	"database/sql"
	"errors"

	"github.com/lockstep-tx/lockstep/participants/sqldb"
	"github.com/lockstep-tx/lockstep/region/sqlrows"
)

// Query runs a query on a connection of its own. It scans each row into dest and then calls visit, which may be nil.
func Query(ctx context.Context, url, query string, dest []any, visit func(), args ...any) (err error) {
	db, _, err := sqldb.Open(ctx, url)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	return sqlrows.Each(ctx, db, query, args, func(rows *sql.Rows) error {
		if err := rows.Scan(dest...); err != nil {
			return err
		}
		if visit != nil {
			visit()
		}
		return nil
	})
}
