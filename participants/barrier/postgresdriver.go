//go:build !lockstep_no_postgres

package barrier

import (
	"context"
	"database/sql"
	"fmt"

	"github.com/jackc/pgx/v5"
	"github.com/lockstep-tx/lockstep/region/sqlconn"
)

const hasPostgres = true

// OpenPostgres opens the database that url names (postgres://…) as a participant needs it. The caller closes it.
func OpenPostgres(ctx context.Context, url string) (*sql.DB, error) {
	url, urlFile, err := sqlconn.CutURLFile(url)
	if err != nil {
		return nil, fmt.Errorf("open PostgreSQL: %w", err)
	}
	config, err := pgx.ParseConfig(url)
	if err != nil {
		return nil, fmt.Errorf("open PostgreSQL: %w", err)
	}
	delete(config.RuntimeParams, "durability") // an option of the journal, which may share the URL
	return ready(ctx, sqlconn.OpenPostgres(config, sqlconn.PostgresOptions{SynchronousSessions: true, URLFile: urlFile}), "PostgreSQL")
}
