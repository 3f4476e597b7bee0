//go:build servers

package replicated_test

import (
	"context"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"
)

func (c *statementTally) TraceQueryStart(ctx context.Context, _ *pgx.Conn, query pgx.TraceQueryStartData) context.Context {
	c.count(query.SQL)
	return ctx
}

func (*statementTally) TraceQueryEnd(context.Context, *pgx.Conn, pgx.TraceQueryEndData) {}

func TestStatementsPerPaymentOnPostgreSQL(t *testing.T) {
	t.Parallel()
	for _, w := range workloads {
		t.Run(w.name, func(t *testing.T) {
			address, schema := databases["PostgreSQL"](t)
			first := newSite(t, func(*testing.T) (string, string) { return address, schema }, !w.isReplica)
			config, err := pgx.ParseConfig(address)
			must(t, err)
			statements := new(statementTally)
			config.Tracer = statements
			db := stdlib.OpenDB(*config)
			t.Cleanup(func() { must(t, db.Close()) })
			first.db = db
			first.start()
			first.enable()
			first.switchToFormat4()
			second := *first
			second.start()
			requireCost(t, w.cost(first, &second, statements.Load), w.postgres)
		})
	}
}
