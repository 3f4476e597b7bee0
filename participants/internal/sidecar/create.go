package sidecar

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/catalog"
	"github.com/lockstep-tx/lockstep/participants/sqldb"
)

// This file serves --create-tables.

func createTables(ctx context.Context, c *Config, db *sql.DB, d sqldb.Dialect) error {
	quote := func(name string) string { return catalog.Quote(d.Dialect, name) }
	idType := " varchar(128) NOT NULL"
	if c.IDs == idsBySidecar {
		idType = " bigint NOT NULL"
	}
	own := []string{joinEach(c.ID, ", ", func(name string) string { return quote(name) + idType })}
	for _, col := range c.storedColumns() {
		definition := quote(col.SQLNames[0]) + " " + sqlType(d.Dialect, col.Type, col.scale())
		if !col.Adopt && (col.isCounter() || col.isPlainText() && !col.Nullable) {
			definition += " NOT NULL"
		}
		own = append(own, definition)
	}
	tables := map[string][]string{c.Table: append(own, "PRIMARY KEY ("+joinEach(c.ID, ", ", quote)+")")}
	for name, columns := range c.History {
		definitions := []string{"gid varchar(128) NOT NULL", "branch_id varchar(128) NOT NULL", "account varchar(128) NOT NULL"}
		for _, column := range slices.Sorted(maps.Keys(columns)) {
			definitions = append(definitions, quote(column)+" "+sqlType(d.Dialect, columns[column], maxScale)+" NOT NULL")
		}
		tables[name] = append(definitions, "PRIMARY KEY (gid, branch_id)")
	}
	for name, definitions := range tables {
		_, err := catalog.Read(ctx, db, d.Dialect, name)
		if errors.Is(err, catalog.ErrNoTable) {
			err = createTable(ctx, db, d, name, definitions)
		}
		if err != nil {
			return fmt.Errorf("create the table %q: %w", name, err)
		}
	}
	return nil
}

// createTable takes a name as SCHEMA.TABLE if that schema exists.
func createTable(ctx context.Context, db *sql.DB, d sqldb.Dialect, name string, definitions []string) error {
	quoted := catalog.Quote(d.Dialect, name)
	if schema, own, hasDot := strings.Cut(name, "."); hasDot && d.Dialect != barrier.SQLite {
		exists, err := hasRow(ctx, db, d.Q("SELECT 1 FROM information_schema.schemata WHERE schema_name = ?"), schema)
		if err != nil {
			return err
		}
		if exists {
			quoted = catalog.Qualify(d.Dialect, schema, own)
		}
	}
	return d.Migrate(ctx, db, "CREATE TABLE IF NOT EXISTS "+quoted+" ("+strings.Join(definitions, ", ")+")")
}

func sqlType(d barrier.Dialect, kind string, scale int) string {
	switch kind {
	case integerType:
		return "bigint"
	case decimalType:
		return fmt.Sprintf("decimal(38, %d)", scale)
	case numberType:
		return sqlType(d, decimalType, maxScale)
	case booleanType, dateType:
		return kind
	case timestampType:
		if d == barrier.PostgreSQL {
			return "timestamptz"
		}
		return "datetime(6)"
	}
	return "text"
}
