// Package catalog reads the definition of a table from PostgreSQL, MySQL, MariaDB or SQLite.
package catalog

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/region/sqlrows"
)

// ErrNoTable means that the table does not exist, or that the database user cannot see it.
var ErrNoTable = errors.New("the table does not exist")

// Table is a table or a view.
type Table struct {
	Dialect      barrier.Dialect
	Schema, Name string
	Columns      []*Column
	Uniques      []*Index
	Checks       []Check
	ForeignKeys  []*ForeignKey
	Triggers     []string
	// Definers has, by name, the MySQL user as whom a trigger runs, unless that is the current one.
	Definers map[string]string
	// Interceptors names the PostgreSQL triggers and rules that can skip a write, including those of partitions.
	Interceptors []string
	// RowSecurity means that policies limit the rows which the current user can read and change.
	RowSecurity bool
	// Unsafe says why a commit to the table is not atomic or not durable, or is empty.
	Unsafe string
}

// Index is a primary key, a unique index or an exclusion constraint.
type Index struct {
	Name    string
	Primary bool
	// Partial means that it has a condition or an expression. Columns then has all that those mention.
	Partial bool
	Columns []string
	// definition has the index's parts in its first parentheses, and then its condition. collations has those of its parts.
	definition string
	collations []string
}

// Check is a CHECK constraint.
type Check struct {
	Name, Expression string
	// Columns are those that the expression mentions, and the sources of the computed ones.
	Columns []string
	// Unvalidated means that older rows may break it.
	Unvalidated bool
}

// ForeignKey refers to a parent table, whose name is quoted.
type ForeignKey struct {
	Name, Parent           string
	Columns, ParentColumns []string
}

// Quote returns a name as a statement needs it.
func Quote(d barrier.Dialect, name string) string {
	mark := `"`
	if d != barrier.PostgreSQL { // SQLite would take an unknown name in double quotes for a string.
		mark = "`"
	}
	return mark + strings.ReplaceAll(name, mark, mark+mark) + mark
}

// Qualify quotes a name with its schema, which may be empty.
func Qualify(d barrier.Dialect, schema, name string) string {
	if schema == "" {
		return Quote(d, name)
	}
	return Quote(d, schema) + "." + Quote(d, name)
}

// SQL returns the table's quoted name.
func (t *Table) SQL() string { return Qualify(t.Dialect, t.Schema, t.Name) }

// Column returns nil if the table has no such column. Only PostgreSQL tells names apart by case.
func (t *Table) Column(name string) *Column {
	for _, c := range t.Columns {
		if c.Name == name || t.Dialect != barrier.PostgreSQL && strings.EqualFold(c.Name, name) {
			return c
		}
	}
	return nil
}

// IsUnique reports whether an index allows at most one row for given values of some columns.
func (t *Table) IsUnique(columns []string) bool {
	return slices.ContainsFunc(t.Uniques, func(index *Index) bool { return !index.Partial && HasAll(columns, index.Columns) })
}

// HasAll reports whether names includes each of wanted.
func HasAll(names, wanted []string) bool {
	return !slices.ContainsFunc(wanted, func(name string) bool { return !slices.Contains(names, name) })
}

// Read takes a name as SCHEMA.TABLE, unless a table has that whole name.
func Read(ctx context.Context, db *sql.DB, d barrier.Dialect, name string) (*Table, error) {
	t, err := read(ctx, db, &Table{Dialect: d, Name: name})
	if schema, own, isQualified := strings.Cut(name, "."); isQualified && schema != "" && own != "" && errors.Is(err, ErrNoTable) {
		t, err = read(ctx, db, &Table{Dialect: d, Schema: schema, Name: own})
	}
	if err != nil {
		return nil, fmt.Errorf("read the definition of %q: %w", name, err)
	}
	return t, nil
}

func read(ctx context.Context, db *sql.DB, t *Table) (*Table, error) {
	t.Definers = map[string]string{}
	r := reader{Table: t, db: barrier.Reading(db)}
	switch t.Dialect {
	case barrier.PostgreSQL:
		r.readPostgreSQL(ctx)
	case barrier.MySQL:
		r.readMySQL(ctx)
	default:
		r.readSQLite(ctx)
	}
	if r.err == nil && len(t.Columns) == 0 {
		return nil, ErrNoTable
	}
	for _, index := range t.Uniques {
		all := t.withSources(index.Columns)
		index.Partial = index.Partial || len(all) > len(index.Columns)
		index.Columns = all
	}
	for i := range t.Checks {
		t.Checks[i].Columns = t.withSources(t.Checks[i].Columns)
	}
	return t, r.err
}

// withSources adds the columns from which some are computed.
func (t *Table) withSources(names []string) []string {
	for i := 0; i < len(names); i++ {
		c := t.Column(names[i])
		if c == nil || !c.Computed {
			continue
		}
		for _, source := range t.mentioned(c.expression) {
			if !slices.Contains(names, source) {
				names = append(names, source)
			}
		}
	}
	return names
}

// reader fills a table in. After its first error, queries return no rows.
type reader struct {
	*Table
	db  *sql.DB
	err error
}

// row has a result's values by their columns' names. NULL is empty.
type row map[string]string

func (r row) is(name string) bool { return r[name] == "true" || r[name] == "1" }

func (r *reader) query(ctx context.Context, query string, args ...any) (all []row) {
	if r.err != nil {
		return nil
	}
	r.err = sqlrows.Each(ctx, r.db, query, args, func(rows *sql.Rows) error {
		names, err := rows.Columns()
		if err != nil {
			return err
		}
		values, targets := make([]sql.NullString, len(names)), make([]any, len(names))
		for i := range values {
			targets[i] = &values[i]
		}
		if err := rows.Scan(targets...); err != nil {
			return err
		}
		found := row{}
		for i, name := range names {
			found[name] = values[i].String
		}
		all = append(all, found)
		return nil
	})
	return all
}

// addColumn takes the values col, kind, not_null, has_default, initial, is_serial and is_computed.
func (r *reader) addColumn(from row) *Column {
	c := &Column{Name: from["col"], Type: from["kind"], NotNull: from.is("not_null"), Serial: from.is("is_serial"), Computed: from.is("is_computed")}
	c.HasDefault = from.is("has_default") || c.Serial || c.Computed
	c.Default = r.literal(from["initial"])
	c.expression = from["initial"]
	c.classify(r.Dialect)
	r.Columns = append(r.Columns, c)
	return c
}

// addUniques takes one row for each part of an index, in order, with the values name, is_primary, col and expression.
// The optional values are definition, ordering for the part's collation, and prefix_length.
func (r *reader) addUniques(rows []row) {
	var index *Index
	var parts []string
	for _, part := range rows {
		if index == nil || index.Name != part["name"] {
			index = &Index{Name: part["name"], Primary: part.is("is_primary")}
			r.Uniques = append(r.Uniques, index)
			parts = nil
		}
		parts = append(parts, cmp.Or(part["expression"], Quote(r.Dialect, part["col"])+" "+part["prefix_length"]))
		index.definition = cmp.Or(part["definition"], "("+strings.Join(parts, ", ")+")")
		index.collations = append(index.collations, part["ordering"])
		index.Partial = index.Partial || part["expression"] != "" || part["col"] == ""
		for _, name := range append(r.mentioned(part["expression"]), part["col"]) {
			if name != "" && !slices.Contains(index.Columns, name) {
				index.Columns = append(index.Columns, name)
			}
		}
	}
}

// addForeignKeys takes one row for each column of a key, in order, with the values name, col, parent_schema, parent and parent_col.
// The value id tells apart the keys of different partitions that share a name.
func (r *reader) addForeignKeys(rows []row) {
	var key *ForeignKey
	for i, part := range rows {
		if key == nil || key.Name != part["name"] || rows[i-1]["id"] != part["id"] {
			key = &ForeignKey{Name: part["name"], Parent: Qualify(r.Dialect, part["parent_schema"], part["parent"])}
			r.ForeignKeys = append(r.ForeignKeys, key)
		}
		key.Columns = append(key.Columns, part["col"])
		key.ParentColumns = append(key.ParentColumns, part["parent_col"])
	}
}

func (r *reader) addTriggers(rows []row) {
	for _, trigger := range rows {
		r.Triggers = append(r.Triggers, trigger["name"])
		if definer := trigger["other_definer"]; definer != "" {
			r.Definers[trigger["name"]] = definer
		}
	}
}

// addCheck names a constraint without a name by its expression.
func (r *reader) addCheck(name, expression string, isUnvalidated bool) {
	r.Checks = append(r.Checks, Check{Name: cmp.Or(name, expression), Expression: expression, Columns: r.mentioned(expression), Unvalidated: isUnvalidated})
}
