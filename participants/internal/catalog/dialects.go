package catalog

import (
	"context"
	"database/sql"
	"slices"
)

// This file has each database's queries.

func (r *reader) readPostgreSQL(ctx context.Context) {
	found := r.query(ctx, `SELECT c.oid::text AS id, n.nspname::text AS namespace, c.relpersistence <> 'p' AS is_unlogged
		FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace WHERE c.oid = to_regclass($1::text)`, r.SQL())
	if len(found) == 0 {
		return
	}
	id := found[0]["id"]
	r.Schema = found[0]["namespace"]
	if found[0].is("is_unlogged") {
		r.Unsafe = "it is unlogged, so a crash empties it"
	}
	for _, from := range r.query(ctx, `SELECT a.attname::text AS col, a.attnotnull OR t.typnotnull AS not_null, a.atthasdef OR t.typdefault IS NOT NULL AS has_default,
			CASE t.typtype WHEN 'd' THEN format_type(t.typbasetype, t.typtypmod) ELSE format_type(a.atttypid, a.atttypmod) END AS kind,
			pg_get_expr(d.adbin, d.adrelid) AS initial, a.attgenerated <> '' AS is_computed,
			a.attidentity <> '' OR pg_get_expr(d.adbin, d.adrelid) LIKE 'nextval(%' AS is_serial,
			(SELECT string_agg('''' || replace(e.enumlabel, '''', '''''') || '''', ',') FROM pg_enum e WHERE e.enumtypid IN (t.oid, t.typbasetype)) AS labels
		FROM pg_attribute a JOIN pg_type t ON t.oid = a.atttypid LEFT JOIN pg_attrdef d ON d.adrelid = a.attrelid AND d.adnum = a.attnum
		WHERE a.attrelid = $1::text::oid AND a.attnum > 0 AND NOT a.attisdropped ORDER BY a.attnum`, id) {
		if c := r.addColumn(from); from["labels"] != "" {
			c.Class = Text
			c.Labels = stringsIn(r.Dialect, from["labels"])
		}
	}
	r.addUniques(r.query(ctx, `SELECT c.relname::text AS name, i.indisprimary AS is_primary, a.attname::text AS col,
			concat_ws(' ', pg_get_expr(i.indexprs, i.indrelid), pg_get_expr(i.indpred, i.indrelid), CASE WHEN i.indisexclusion OR NOT i.indisvalid THEN '1' END) AS expression
		FROM pg_index i JOIN pg_class c ON c.oid = i.indexrelid CROSS JOIN generate_series(0, i.indnkeyatts - 1) k
			LEFT JOIN pg_attribute a ON a.attrelid = i.indrelid AND a.attnum = i.indkey[k]
		WHERE i.indrelid = $1::text::oid AND (i.indisunique OR i.indisexclusion) ORDER BY c.relname, k`, id))
	r.addForeignKeys(r.query(ctx, `SELECT c.conname::text AS name, a.attname::text AS col, n.nspname::text AS parent_schema, p.relname::text AS parent, b.attname::text AS parent_col
		FROM pg_constraint c CROSS JOIN generate_subscripts(c.conkey, 1) k JOIN pg_class p ON p.oid = c.confrelid JOIN pg_namespace n ON n.oid = p.relnamespace
			JOIN pg_attribute a ON a.attrelid = c.conrelid AND a.attnum = c.conkey[k] JOIN pg_attribute b ON b.attrelid = c.confrelid AND b.attnum = c.confkey[k]
		WHERE c.conrelid = $1::text::oid AND c.contype = 'f' AND c.conparentid = 0 ORDER BY c.conname, k`, id))
	for _, check := range r.query(ctx, `SELECT conname::text AS name, pg_get_expr(conbin, conrelid) AS expression, '' AS col, NOT convalidated AS is_unvalidated
			FROM pg_constraint WHERE conrelid = $1::text::oid AND contype = 'c'
		UNION ALL SELECT c.conname::text, pg_get_expr(c.conbin, 0), a.attname::text, false FROM pg_constraint c JOIN pg_attribute a ON a.atttypid = c.contypid
		WHERE a.attrelid = $1::text::oid AND NOT a.attisdropped AND c.contype = 'c' ORDER BY 1`, id) {
		r.addCheck(check["name"], tokenPatterns[r.Dialect].ReplaceAllStringFunc(check["expression"], func(token string) string {
			if token == "VALUE" { // A domain's constraint names its column so.
				return Quote(r.Dialect, check["col"])
			}
			return token
		}), check.is("is_unvalidated"))
	}
	r.addTriggers(r.query(ctx, "SELECT tgname::text AS name FROM pg_trigger WHERE tgrelid = $1::text::oid AND NOT tgisinternal", id))
}

func (r *reader) readMySQL(ctx context.Context) {
	found := r.query(ctx, `SELECT table_schema AS namespace, engine AS storage, version() LIKE '%MariaDB%' AS is_mariadb FROM information_schema.tables
		WHERE table_schema = COALESCE(NULLIF(?, ''), DATABASE()) AND table_name = ?`, r.Schema, r.Name)
	if len(found) == 0 {
		return
	}
	r.Schema = found[0]["namespace"]
	if engine := found[0]["storage"]; slices.Contains([]string{"MyISAM", "Aria", "MEMORY", "CSV", "MRG_MyISAM"}, engine) {
		r.Unsafe = "its engine " + engine + " has no transactions"
	}
	const own = " WHERE table_schema = ? AND table_name = ?"
	for _, from := range r.query(ctx, `SELECT column_name AS col, column_type AS kind, is_nullable = 'NO' AS not_null, column_default IS NOT NULL AS has_default, column_default AS initial,
			extra LIKE '%auto_increment%' AS is_serial, generation_expression <> '' AS is_computed, extra LIKE '%on update%' AS is_stamped, character_set_name AS encoding,
			collation_name AS ordering FROM information_schema.columns`+own+" ORDER BY ordinal_position", r.Schema, r.Name) {
		c := r.addColumn(from)
		c.Stamped = from.is("is_stamped")
		c.Collation = from["ordering"]
		if from["encoding"] != "utf8mb4" {
			c.Charset = from["encoding"]
		}
		if !found[0].is("is_mariadb") { // MySQL does not quote a default.
			c.Default = sql.NullString{String: from["initial"], Valid: from.is("has_default")}
		}
	}
	r.addUniques(r.query(ctx, `SELECT index_name AS name, index_name = 'PRIMARY' AS is_primary, column_name AS col /*!80013 , expression AS expression */
		FROM information_schema.statistics`+own+" AND non_unique = 0 ORDER BY index_name, seq_in_index", r.Schema, r.Name))
	r.addForeignKeys(r.query(ctx, `SELECT constraint_name AS name, column_name AS col, referenced_table_schema AS parent_schema, referenced_table_name AS parent, referenced_column_name AS parent_col
		FROM information_schema.key_column_usage`+own+" AND referenced_table_name IS NOT NULL ORDER BY constraint_name, ordinal_position", r.Schema, r.Name))
	if isView := found[0]["storage"] == ""; !isView {
		for _, created := range r.query(ctx, "SHOW CREATE TABLE "+r.SQL()) {
			r.addExpressions(created["Create Table"])
		}
	}
	r.addTriggers(r.query(ctx, "SELECT trigger_name AS name FROM information_schema.triggers WHERE event_object_schema = ? AND event_object_table = ?", r.Schema, r.Name))
}

func (r *reader) readSQLite(ctx context.Context) {
	found := r.query(ctx, "SELECT name, sql FROM sqlite_master WHERE type IN ('table', 'view') AND name = ? COLLATE NOCASE", r.Name)
	if len(found) == 0 || r.Schema != "" && r.Schema != "main" {
		return
	}
	r.Schema = ""
	r.Name = found[0]["name"]
	for _, from := range r.query(ctx, `SELECT name AS col, type AS kind, "notnull" OR pk > 0 AS not_null, dflt_value IS NOT NULL AS has_default, dflt_value AS initial, hidden > 1 AS is_computed,
		pk > 0 AND NOT EXISTS (SELECT 1 FROM pragma_index_list(?1) WHERE origin = 'pk') AS is_serial FROM pragma_table_xinfo(?1)`, r.Name) {
		r.addColumn(from)
	}
	r.addUniques(r.query(ctx, "SELECT 'PRIMARY' AS name, 1 AS is_primary, name AS col FROM pragma_table_info(?) WHERE pk > 0 ORDER BY pk", r.Name))
	r.addUniques(r.query(ctx, `SELECT l.name AS name, i.name AS col, CASE WHEN l.partial OR i.name IS NULL THEN (SELECT sql FROM sqlite_master WHERE name = l.name) END AS expression
		FROM pragma_index_list(?) l JOIN pragma_index_info(l.name) i WHERE l."unique" AND l.origin <> 'pk' ORDER BY l.name, i.seqno`, r.Name))
	r.addForeignKeys(r.query(ctx, `SELECT k.id AS name, k."from" AS col, k."table" AS parent, COALESCE(k."to", (SELECT name FROM pragma_table_info(k."table") WHERE pk = k.seq + 1)) AS parent_col
		FROM pragma_foreign_key_list(?) k ORDER BY k.id, k.seq`, r.Name))
	r.addExpressions(found[0]["sql"])
	r.addTriggers(r.query(ctx, "SELECT name FROM sqlite_master WHERE type = 'trigger' AND tbl_name = ? COLLATE NOCASE", r.Name))
}
