package catalog

import (
	"context"
	"database/sql"
	"slices"
)

// This file has the queries of MySQL, MariaDB and SQLite.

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
			extra LIKE '%auto_increment%' AS is_serial, generation_expression <> '' AS is_computed, extra LIKE '%on update%' AS is_stamped, extra LIKE '%DEFAULT_GENERATED%' AS is_expression,
			 character_set_name AS encoding,
			collation_name AS ordering FROM information_schema.columns`+own+" ORDER BY ordinal_position", r.Schema, r.Name) {
		c := r.addColumn(from)
		c.Stamped = from.is("is_stamped")
		c.Collation = from["ordering"]
		if from["encoding"] != "utf8mb4" {
			c.Charset = from["encoding"]
		}
		if !found[0].is("is_mariadb") { // MySQL does not quote a default.
			c.Default = sql.NullString{String: from["initial"], Valid: from.is("has_default") && !from.is("is_expression")}
		}
	}
	r.addUniques(r.query(ctx, `SELECT index_name AS name, index_name = 'PRIMARY' AS is_primary, column_name AS col, sub_part AS prefix_length /*!80013 , expression AS expression */
		FROM information_schema.statistics`+own+" AND non_unique = 0 ORDER BY index_name, seq_in_index", r.Schema, r.Name))
	r.addForeignKeys(r.query(ctx, `SELECT constraint_name AS name, column_name AS col, referenced_table_schema AS parent_schema, referenced_table_name AS parent, referenced_column_name AS parent_col
		FROM information_schema.key_column_usage`+own+" AND referenced_table_name IS NOT NULL ORDER BY constraint_name, ordinal_position", r.Schema, r.Name))
	if isView := found[0]["storage"] == ""; !isView {
		for _, created := range r.query(ctx, "SHOW CREATE TABLE "+r.SQL()) {
			r.addExpressions(created["Create Table"])
		}
	}
	r.addTriggers(r.query(ctx, `SELECT trigger_name AS name, NULLIF(CAST(definer AS BINARY), CAST(CURRENT_USER() AS BINARY)) AS other_definer
		FROM information_schema.triggers WHERE event_object_schema = ? AND event_object_table = ?`, r.Schema, r.Name))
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
	r.addUniques(r.query(ctx, `SELECT 'PRIMARY' AS name, 1 AS is_primary, c.name AS col,
			(SELECT i.coll FROM pragma_index_list(?1) l JOIN pragma_index_xinfo(l.name) i WHERE l.origin = 'pk' AND i.name = c.name) AS ordering
		FROM pragma_table_info(?1) c WHERE pk > 0 ORDER BY pk`, r.Name))
	r.addUniques(r.query(ctx, `SELECT l.name AS name, i.name AS col, CASE WHEN l.partial OR i.name IS NULL THEN (SELECT sql FROM sqlite_master WHERE name = l.name) END AS expression,
			(SELECT sql FROM sqlite_master WHERE name = l.name) AS definition, i.coll AS ordering
		FROM pragma_index_list(?) l JOIN pragma_index_xinfo(l.name) i WHERE l."unique" AND i."key" AND l.origin <> 'pk' ORDER BY l.name, i.seqno`, r.Name))
	r.addForeignKeys(r.query(ctx, `SELECT k.id AS name, k."from" AS col, k."table" AS parent, COALESCE(k."to", (SELECT name FROM pragma_table_info(k."table") WHERE pk = k.seq + 1)) AS parent_col
		FROM pragma_foreign_key_list(?) k ORDER BY k.id, k.seq`, r.Name))
	r.addExpressions(found[0]["sql"])
	r.addTriggers(r.query(ctx, "SELECT name FROM sqlite_master WHERE type = 'trigger' AND tbl_name = ? COLLATE NOCASE", r.Name))
}
