package sidecar

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/bulk"
	"github.com/lockstep-tx/lockstep/participants/internal/catalog"
	"github.com/lockstep-tx/lockstep/participants/sqldb"
)

// This file has the triggers that reject other programs' changes to the listed columns. They stop mistakes, not attackers.
// The sidecar always marks its own writes, so the guard can be installed while it runs.

const (
	guardPrefix = "lockstep_guard_"
	// ownComment starts the sidecar's statements on PostgreSQL. Unlike a setting it needs no further statement, and passes a pooler.
	ownComment = "/* lockstep */"
	// anyRecords stands for the result of findRecords where only the triggers' names matter.
	anyRecords = "lockstep_account"
	// createWriter is for SQLite, where a trigger can see only tables. It has a row only inside the sidecar's transactions.
	createWriter = "CREATE TABLE IF NOT EXISTS lockstep_writer (writing integer)"
)

func (l *layout) ownStatement(statement string) string {
	if l.dialect.Dialect == barrier.PostgreSQL {
		return ownComment + " " + l.dialect.Q(statement)
	}
	return statement
}

// pastGuard runs writes that the guard must admit.
func (l *layout) pastGuard(ctx context.Context, tx *sql.Tx, write func() error) error {
	switch l.dialect.Dialect {
	case barrier.MySQL:
		if err := bulk.Exec(ctx, tx, "SET @lockstep_writer = 1"); err != nil {
			return fmt.Errorf("identify the sidecar to the guard: %w", err)
		}
	case barrier.SQLite:
		if err := bulk.Exec(ctx, tx, "INSERT INTO lockstep_writer VALUES (1)"); err != nil {
			return fmt.Errorf("identify the sidecar to the guard: %w", err)
		}
		return errors.Join(write(), bulk.Exec(ctx, tx, "DELETE FROM lockstep_writer"))
	}
	return write()
}

// trigger rejects an event if its condition holds. Its name has a digest of its definition, so an outdated one is recognized.
type trigger struct{ name, event, condition, message string }

// guard takes the result of findRecords, on which the names do not depend.
func (l *layout) guard(records string) []trigger {
	guarded := slices.DeleteFunc(slices.Concat(l.key, l.fields), func(f *field) bool { return f.CopyOnly })
	all := []trigger{
		{event: "UPDATE", condition: joinEach(guarded, " OR ", (*field).isChanged), message: "change the listed columns through the sidecar; the row may have changed since it was loaded"},
		{event: "DELETE", condition: "NOT " + l.isOldRowClosed(records), message: "close the account through the sidecar before you delete its row"},
	}
	truncation := "close each account through the sidecar, and then delete its row"
	if l.isMember() {
		truncation = "delete the row through a branch"
		all[1] = trigger{event: "DELETE", condition: "1 = 1", message: truncation}
		all = append(all, trigger{event: "INSERT", condition: "1 = 1", message: "insert the row through a branch"})
	}
	if l.IDs == idsBySidecar {
		all = append(all, trigger{event: "INSERT", condition: "1 = 1", message: "create the row through the sidecar, with POST /ids and POST /accounts"})
	}
	if l.dialect.Dialect == barrier.PostgreSQL {
		all = append(all, trigger{event: "TRUNCATE", condition: "1 = 1", message: truncation})
	}
	for i, t := range all {
		all[i].name = guardPrefix + strings.ToLower(t.event) + "_" + digest(l.sql.Name + strings.Replace(t.condition, records, anyRecords, 1))[:12]
	}
	return all
}

// isChanged ignores collations, and the spacing of JSON, which an ORM may write again.
func (f *field) isChanged() string {
	value, comparison := "%s", "%s IS DISTINCT FROM %s"
	switch f.dialect {
	case barrier.PostgreSQL:
		value = cmp.Or(map[catalog.Class]string{catalog.JSON: "%s::jsonb", catalog.Text: "%s::text", catalog.Other: "%s::text"}[f.sql.Class], value)
	case barrier.MySQL:
		comparison = "NOT (CAST(%s AS BINARY) <=> CAST(%s AS BINARY))"
		if f.Type == jsonType {
			value = "JSON_EXTRACT(%s, '$')"
		}
	default:
		comparison = "%s IS NOT %s COLLATE BINARY"
		if f.Type == jsonType {
			value = "CASE WHEN json_valid(%[1]s) THEN json(%[1]s) ELSE %[1]s END"
		}
	}
	return fmt.Sprintf(comparison, fmt.Sprintf(value, "OLD."+f.quoted), fmt.Sprintf(value, "NEW."+f.quoted))
}

func (l *layout) createTrigger(t trigger) string {
	on, message := " BEFORE "+t.event+" ON "+l.sql.SQL(), "'Lockstep guard: "+t.message+"'"
	switch l.dialect.Dialect {
	case barrier.PostgreSQL:
		if t.event != "TRUNCATE" {
			on += " FOR EACH ROW"
		}
		return "CREATE TRIGGER " + t.name + on + " WHEN (strpos(current_query(), '" + ownComment + "') <> 1 AND (" + t.condition + ")) EXECUTE FUNCTION " + l.inSchema("lockstep_guard") + "(" + message + ")"
	case barrier.MySQL:
		return "CREATE TRIGGER " + l.inSchema(t.name) + on + " FOR EACH ROW IF @lockstep_writer IS NULL AND (" + t.condition + ") THEN SIGNAL SQLSTATE '23000' SET MESSAGE_TEXT = " + message + "; END IF"
	}
	return "CREATE TRIGGER " + t.name + on + " WHEN NOT EXISTS (SELECT 1 FROM lockstep_writer) AND (" + t.condition + ") BEGIN SELECT RAISE(ABORT, " + message + "); END"
}

func (l *layout) inSchema(name string) string {
	return catalog.Qualify(l.sql.Dialect, l.sql.Schema, name)
}

// guardStatements returns the statements that leave exactly the wanted triggers. It adds before it drops, so no write slips through.
func (l *layout) guardStatements(wanted []trigger, records string) (statements []string) {
	for _, t := range wanted {
		if !slices.Contains(l.sql.Triggers, t.name) {
			statements = append(statements, l.createTrigger(t))
		}
	}
	switch {
	case len(statements) == 0:
	case l.dialect.Dialect == barrier.PostgreSQL:
		statements = slices.Insert(statements, 0, "CREATE OR REPLACE FUNCTION "+l.inSchema("lockstep_guard")+
			"() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE check_violation USING MESSAGE = TG_ARGV[0]; END $$", l.createClosedFunction(records))
	case l.dialect.Dialect == barrier.SQLite:
		statements = slices.Insert(statements, 0, createWriter)
	}
	for _, name := range l.sql.Triggers {
		switch {
		case !strings.HasPrefix(name, guardPrefix), slices.ContainsFunc(wanted, func(t trigger) bool { return t.name == name }):
		case l.dialect.Dialect == barrier.PostgreSQL:
			statements = append(statements, "DROP TRIGGER "+l.quote(name)+" ON "+l.sql.SQL())
		default:
			statements = append(statements, "DROP TRIGGER "+l.inSchema(name))
		}
	}
	return statements
}

func (l *layout) checkGuard() {
	if isGuarded := len(l.guardStatements(nil, anyRecords)) > 0; isGuarded && len(l.guardStatements(l.guard(anyRecords), anyRecords)) > 0 {
		l.findings.add(Warning, "the guard of %q was made for other columns or by an older release; run lockstep-participants table guard again", l.Table)
	}
	for _, name := range l.sql.Triggers {
		if definer := l.sql.Definers[name]; definer != "" {
			l.findings.add(Warning, "a trigger of %q runs as %s, so the sidecar's writes fail if that user is dropped or loses its privileges; keep it, or create the trigger again as another user", l.Table, definer)
		}
	}
}

// GuardStatements returns the statements that install the guard, bring it up to date, or remove it. There are none if that is done.
func GuardStatements(ctx context.Context, c *Config, db *sql.DB, d sqldb.Dialect, remove bool) (all []string, _ error) {
	for _, own := range c.perTable() {
		statements, err := guardTable(ctx, own, db, d, remove)
		if err != nil {
			return nil, err
		}
		all = append(all, statements...)
	}
	return all, nil
}

func guardTable(ctx context.Context, c *Config, db *sql.DB, d sqldb.Dialect, remove bool) ([]string, error) {
	l, err := readLayout(ctx, c, db, d)
	switch {
	case err != nil:
		return nil, err
	case remove && l.sql != nil:
		return l.removalStatements(ctx, db)
	case !l.isUsable:
		return nil, l.findings.refusal()
	}
	isInUse, err := l.hasAccounts(ctx, db)
	if err != nil {
		return nil, err
	}
	if last, err := l.readListing(ctx, db); err != nil {
		return nil, err
	} else if isInUse && last == nil && !l.isMember() {
		return nil, errors.New("lockstep_listing shows no sidecar of this release for the table, and the guard would reject an older one's confirms; upgrade every sidecar first")
	}
	records, err := l.findRecords(ctx, db)
	if err != nil {
		return nil, err
	}
	return l.guardStatements(l.guard(records), records), nil
}
