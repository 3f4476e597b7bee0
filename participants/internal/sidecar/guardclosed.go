package sidecar

import (
	"context"
	"database/sql"
	"fmt"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/catalog"
)

// This file lets the guard pass the deletion of a closed account's row. The trigger looks for the mark in the account's record.

// closedMark occurs in a record only as its own field, because the quotes of the states in it are escaped.
const closedMark = `'%"closed":true%'`

// findRecords returns the full name of lockstep_account, because a trigger runs in other programs' sessions.
func (l *layout) findRecords(ctx context.Context, db *sql.DB) (string, error) {
	var schema string
	query := map[barrier.Dialect]string{barrier.PostgreSQL: "SELECT current_schema()", barrier.MySQL: "SELECT DATABASE()"}[l.dialect.Dialect]
	if query != "" {
		if err := db.QueryRowContext(ctx, query).Scan(&schema); err != nil {
			return "", fmt.Errorf("find the schema of Lockstep's tables: %w", err)
		}
	}
	return catalog.Qualify(l.dialect.Dialect, schema, "lockstep_account"), nil
}

func hasClosedRecord(records, participant, id string) string {
	return "EXISTS (SELECT 1 FROM " + records + " r WHERE r.participant = " + participant + " AND r.id = " + id + " AND r.record LIKE " + closedMark + ")"
}

// createClosedFunction is for PostgreSQL, whose triggers have no subquery in their condition, and only the deleting user's rights.
func (l *layout) createClosedFunction(records string) string {
	return "CREATE OR REPLACE FUNCTION " + l.inSchema("lockstep_guard_closed") + "(text, text) RETURNS boolean LANGUAGE plpgsql SECURITY DEFINER " +
		"SET search_path = pg_catalog, pg_temp AS $lockstep$ BEGIN RETURN " + hasClosedRecord(records, "$1", "$2") + "; END $lockstep$"
}

// isOldRowClosed returns a condition for a trigger.
func (l *layout) isOldRowClosed(records string) string {
	name, id := "'"+strings.ReplaceAll(l.Table, "'", "''")+"'", l.key.oldID()
	switch l.dialect.Dialect {
	case barrier.PostgreSQL:
		return l.inSchema("lockstep_guard_closed") + "(" + name + ", " + id + ` COLLATE "default")`
	case barrier.MySQL: // The meaning of a backslash in a quoted name would depend on the SQL mode.
		return hasClosedRecord(records, fmt.Sprintf("_utf8mb4 x'%x' COLLATE utf8mb4_bin", l.Table), id+" COLLATE utf8mb4_bin")
	}
	return hasClosedRecord(records, name, id)
}

// oldID is join in SQL, for a trigger's old row. Parts other than integers, texts, UUIDs and dates may match no account.
func (k rowKey) oldID() string {
	if len(k) == 1 {
		return k[0].oldText()
	}
	parts := make([]string, len(k))
	for i, f := range k {
		parts[i] = "replace(replace(" + f.oldText() + ", '%', '%25'), '" + keySeparator + "', '%2C')"
	}
	return joinInSQL(k[0].dialect, keySeparator, parts)
}

func (f *field) oldText() string {
	text := "CAST(OLD." + f.quoted + " AS text)"
	switch {
	case f.Type == uuidType && f.sql.Class == catalog.Binary && f.dialect != barrier.PostgreSQL:
		text = "hex(OLD." + f.quoted + ")"
	case f.dialect == barrier.MySQL:
		text = "OLD." + f.quoted
	}
	if f.dialect == barrier.MySQL {
		text = "CONVERT(" + text + " USING utf8mb4)"
	}
	if f.Type != uuidType {
		return text
	}
	var groups []string
	for _, span := range []string{"1, 8", "9, 4", "13, 4", "17, 4", "21, 12"} {
		groups = append(groups, "substr(lower(replace("+text+", '-', '')), "+span+")")
	}
	return joinInSQL(f.dialect, "-", groups)
}

func joinInSQL(d barrier.Dialect, separator string, parts []string) string {
	if d == barrier.MySQL {
		return "CONCAT_WS('" + separator + "', " + strings.Join(parts, ", ") + ")"
	}
	return "(" + strings.Join(parts, " || '"+separator+"' || ") + ")"
}
