package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/sqldb"
)

// grants returns the statements that let a user run the service on the migrated tables. It is empty for SQLite.
func (c *migrateCmd) grants(ctx context.Context, user string) (string, error) {
	addresses, barriers := slices.Clone(c.DB), map[string][]string{}
	for _, address := range c.DB {
		barriers[address] = []string{cmp.Or(c.Schema, barrier.DefaultSchema)}
	}
	if c.Tables == "payments" {
		address, schema := (&paymentsCmd{DB: c.DB, Schema: c.Schema, GatewayDB: c.GatewayDB, GatewaySchema: c.GatewaySchema}).gatewayDatabase()
		if barriers[address] == nil {
			addresses = append(addresses, address)
		}
		barriers[address] = append(barriers[address], cmp.Or(schema, barrier.DefaultSchema))
	}
	var all strings.Builder
	for _, address := range addresses {
		if strings.HasPrefix(address, "sqlite:") {
			continue
		}
		statements, err := grantsIn(ctx, address, barriers[address], user)
		if err != nil {
			return "", fmt.Errorf("the tables are up to date, but their grants could not be listed: %w", err)
		}
		all.WriteString(statements)
	}
	return all.String(), nil
}

func grantsIn(ctx context.Context, address string, barrierSchemas []string, user string) (_ string, err error) {
	db, dialect, err := sqldb.Open(ctx, address)
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	var database, schema string
	if dialect.Dialect == barrier.MySQL {
		err = db.QueryRowContext(ctx, "SELECT DATABASE()").Scan(&database)
		return mysqlGrants(append([]string{database}, barrierSchemas...), user), err
	}
	err = db.QueryRowContext(ctx, "SELECT current_database(), current_schema()").Scan(&database, &schema)
	return postgresGrants(database, append([]string{schema}, barrierSchemas...), user), err
}

func postgresGrants(database string, schemas []string, user string) string {
	for i, name := range schemas {
		schemas[i] = pgx.Identifier{name}.Sanitize()
	}
	return fmt.Sprintf(`-- In database %q:
GRANT USAGE ON SCHEMA %[2]s TO %[3]s;
GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA %[2]s TO %[3]s;
GRANT USAGE, SELECT ON ALL SEQUENCES IN SCHEMA %[2]s TO %[3]s;
`, database, strings.Join(schemas, ", "), pgx.Identifier{user}.Sanitize())
}

// mysqlGrants takes a user as NAME or NAME@HOST.
func mysqlGrants(databases []string, user string) string {
	quote := func(name string) string { return "`" + strings.ReplaceAll(name, "`", "``") + "`" }
	account := quote(user)
	if at := strings.LastIndex(user, "@"); at > 0 {
		account = quote(user[:at]) + "@" + quote(user[at+1:])
	}
	var statements strings.Builder
	for _, database := range databases {
		fmt.Fprintf(&statements, "GRANT SELECT, INSERT, UPDATE, DELETE ON %s.* TO %s;\n", quote(database), account)
	}
	return statements.String()
}
