package main

import (
	"context"

	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
	"github.com/lockstep-tx/lockstep/chaos/proc"
)

const statementSettings = `
shared_preload_libraries = 'pg_stat_statements'
pg_stat_statements.track = 'all'
pg_stat_statements.max = 50000
`

// configurePostgres requires normal durability, and restarts the server with pg_stat_statements.
func configurePostgres(ctx context.Context, server *proc.Server) error {
	if err := bench.ConfigurePostgres(ctx, server, statementSettings); err != nil {
		return err
	}
	return server.Exec(ctx, "CREATE EXTENSION pg_stat_statements")
}
