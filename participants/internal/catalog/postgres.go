package catalog

import (
	"context"
	"strings"
)

// This file has PostgreSQL's queries. A partition can have its own constraints, so they also read every descendant of the table.

// withFamily starts a query whose argument is the table's id. A constraint that a partition has inherited is read at its parent.
const withFamily = `WITH RECURSIVE family (id) AS (SELECT $1::text::oid UNION SELECT i.inhrelid FROM pg_inherits i JOIN family f ON f.id = i.inhparent) `

func (r *reader) readPostgreSQL(ctx context.Context) {
	found := r.query(ctx, `SELECT c.oid::text AS id, n.nspname::text AS namespace, row_security_active(c.oid) AS has_policies
		FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace WHERE c.oid = to_regclass($1::text)`, r.SQL())
	if len(found) == 0 {
		return
	}
	id := found[0]["id"]
	r.Schema = found[0]["namespace"]
	r.RowSecurity = found[0].is("has_policies")
	r.readPostgreSQLColumns(ctx, id)
	r.readPostgreSQLMembers(ctx, id)
	// The parts come from pg_attribute. With generate_series, the estimated cost makes PostgreSQL compile the query at each call.
	r.addUniques(r.query(ctx, withFamily+`SELECT c.relname::text AS name, i.indisprimary AND i.indrelid = $1::text::oid AS is_primary, a.attname::text AS col,
			concat_ws(' ', pg_get_expr(i.indexprs, i.indrelid), pg_get_expr(i.indpred, i.indrelid),
				CASE WHEN i.indisexclusion OR NOT i.indisvalid OR i.indrelid <> $1::text::oid THEN '1' END) AS expression,
			CASE WHEN i.indisexclusion THEN 'EXCLUDE' ELSE pg_get_indexdef(i.indexrelid) END AS definition, o.collname::text AS ordering
		FROM family f JOIN pg_index i ON i.indrelid = f.id JOIN pg_class c ON c.oid = i.indexrelid
			JOIN pg_attribute part ON part.attrelid = i.indexrelid AND part.attnum BETWEEN 1 AND i.indnkeyatts
			LEFT JOIN pg_attribute a ON a.attrelid = i.indrelid AND a.attnum = i.indkey[part.attnum - 1]
			LEFT JOIN pg_collation o ON o.oid = part.attcollation AND NOT o.collisdeterministic
		WHERE (i.indisunique OR i.indisexclusion) AND (f.id = $1::text::oid OR NOT c.relispartition) ORDER BY c.relname, c.oid, part.attnum`, id))
	r.addForeignKeys(r.query(ctx, withFamily+`SELECT c.conname::text AS name, c.oid::text AS id, a.attname::text AS col, n.nspname::text AS parent_schema, p.relname::text AS parent, b.attname::text AS parent_col
		FROM family f JOIN pg_constraint c ON c.conrelid = f.id CROSS JOIN generate_subscripts(c.conkey, 1) k JOIN pg_class p ON p.oid = c.confrelid JOIN pg_namespace n ON n.oid = p.relnamespace
			JOIN pg_attribute a ON a.attrelid = c.conrelid AND a.attnum = c.conkey[k] JOIN pg_attribute b ON b.attrelid = c.confrelid AND b.attnum = c.confkey[k]
		WHERE c.contype = 'f' AND c.conparentid = 0 ORDER BY c.conname, c.oid, k`, id))
	r.readPostgreSQLChecks(ctx, id)
	r.addTriggers(r.query(ctx, "SELECT tgname::text AS name FROM pg_trigger WHERE tgrelid = $1::text::oid AND NOT tgisinternal", id))
	// The bits of tgtype are 1 for each row, 2 for BEFORE and 64 for INSTEAD OF.
	for _, interceptor := range r.query(ctx, withFamily+`SELECT tgname::text AS name FROM family f JOIN pg_trigger ON tgrelid = f.id WHERE tgtype & 1 <> 0 AND tgtype & 66 <> 0
		UNION SELECT rulename::text FROM family f JOIN pg_rewrite ON ev_class = f.id`, id) {
		r.Interceptors = append(r.Interceptors, interceptor["name"])
	}
}

func (r *reader) readPostgreSQLColumns(ctx context.Context, id string) {
	for _, from := range r.query(ctx, withFamily+`SELECT a.attname::text AS col, a.atthasdef OR t.typdefault IS NOT NULL AS has_default,
			t.typnotnull OR EXISTS (SELECT 1 FROM family f JOIN pg_attribute own ON own.attrelid = f.id WHERE own.attname = a.attname AND own.attnotnull) AS not_null,
			CASE t.typtype WHEN 'd' THEN format_type(t.typbasetype, t.typtypmod) ELSE format_type(a.atttypid, a.atttypmod) END AS kind,
			COALESCE(pg_get_expr(d.adbin, d.adrelid), t.typdefault) AS initial, a.attgenerated <> '' AS is_computed,
			a.attidentity <> '' OR pg_get_expr(d.adbin, d.adrelid) LIKE 'nextval(%' AS is_serial,
			(SELECT min(s.oid::regclass::text) FROM pg_depend p JOIN pg_class s ON s.oid = p.refobjid
				WHERE p.classid = 'pg_attrdef'::regclass AND p.objid = d.oid AND p.refclassid = 'pg_class'::regclass
					AND CASE s.relkind WHEN 'S' THEN NOT has_sequence_privilege(s.oid, 'USAGE, UPDATE') END) AS denied_sequence,
			(SELECT string_agg('''' || replace(e.enumlabel, '''', '''''') || '''', ',') FROM pg_enum e WHERE e.enumtypid IN (t.oid, t.typbasetype)) AS labels
		FROM pg_attribute a JOIN pg_type t ON t.oid = a.atttypid LEFT JOIN pg_attrdef d ON d.adrelid = a.attrelid AND d.adnum = a.attnum
		WHERE a.attrelid = $1::text::oid AND a.attnum > 0 AND NOT a.attisdropped ORDER BY a.attnum`, id) {
		c := r.addColumn(from)
		c.DeniedSequence = from["denied_sequence"]
		if from["labels"] != "" {
			c.Class = Text
			c.Labels = stringsIn(r.Dialect, from["labels"])
		}
	}
}

// readPostgreSQLMembers examines the table and its partitions. If one column chooses the partition, their bounds are its constraint.
func (r *reader) readPostgreSQLMembers(ctx context.Context, id string) {
	var bounds []string
	for _, member := range r.query(ctx, withFamily+`SELECT c.oid::text AS id, c.relname::text AS name, c.relpersistence <> 'p' AS is_unlogged,
			CASE WHEN c.relispartition AND c.relkind <> 'p' THEN COALESCE(pg_get_partition_constraintdef(c.oid), 'true') END AS bound
		FROM family f JOIN pg_class c ON c.oid = f.id ORDER BY c.relname`, id) {
		switch {
		case !member.is("is_unlogged"):
		case member["id"] == id:
			r.Unsafe = "it is unlogged, so a crash empties it"
		default:
			r.Unsafe = "its partition " + member["name"] + " is unlogged, so a crash empties it"
		}
		if member["bound"] != "" {
			bounds = append(bounds, "("+member["bound"]+")")
		}
	}
	anyBound := strings.Join(bounds, " OR ")
	if isHashed := strings.Contains(anyBound, "satisfies_hash_partition("); len(r.mentioned(anyBound)) == 1 && !isHashed {
		r.addCheck("partitions of "+r.Name, anyBound, false)
	}
}

// readPostgreSQLChecks applies a partition's constraint to the whole table, unless it has the columns that choose the partition.
func (r *reader) readPostgreSQLChecks(ctx context.Context, id string) {
	for _, check := range r.query(ctx, withFamily+`SELECT conname::text AS name, pg_get_expr(conbin, conrelid) AS expression, '' AS col, NOT convalidated AS is_unvalidated,
				CASE WHEN f.id <> $1::text::oid THEN pg_get_partition_constraintdef(f.id) END AS bound
			FROM family f JOIN pg_constraint ON conrelid = f.id WHERE contype = 'c' AND (f.id = $1::text::oid OR coninhcount = 0)
		UNION ALL SELECT c.conname::text, pg_get_expr(c.conbin, 0), a.attname::text, false, NULL FROM pg_constraint c JOIN pg_attribute a ON a.atttypid = c.contypid
		WHERE a.attrelid = $1::text::oid AND NOT a.attisdropped AND c.contype = 'c' ORDER BY 1`, id) {
		expression := tokenPatterns[r.Dialect].ReplaceAllStringFunc(check["expression"], func(token string) string {
			if token == "VALUE" { // A domain's constraint names its column so.
				return Quote(r.Dialect, check["col"])
			}
			return token
		})
		if bound := check["bound"]; bound != "" && HasAll(r.mentioned(expression), r.mentioned(bound)) {
			expression = "NOT (" + bound + ") OR (" + expression + ")"
		}
		r.addCheck(check["name"], expression, check.is("is_unvalidated"))
	}
}
