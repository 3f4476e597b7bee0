package sidecar

import (
	"bytes"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"gopkg.in/yaml.v3"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/catalog"
	"github.com/lockstep-tx/lockstep/participants/sqldb"
)

// This file drafts the sidecar's file from an existing table.

var (
	referenceName = regexp.MustCompile(`(?i:(^|_)(id|status|state|kind|type)$|^.id$)|[a-z]I[dD]$`)
	stampName     = regexp.MustCompile(`(?i)update|modif|changed|touched|edited`)
	versionName   = regexp.MustCompile(`(?i)^(lock_?|row_?)?version$`)
	attributeName = regexp.MustCompile(`(?i:(^|_)(time|at|date)$|price)|[a-z](Time|At|Date)$`)
	// balanceNames are ordered from the most certain.
	balanceNames = []*regexp.Regexp{
		regexp.MustCompile(`(?i)^(balance|money|qty|quantity|on_?hand|points)$`),
		regexp.MustCompile(`(?i)balance|money|qty|quantity|on_?hand|points`),
		regexp.MustCompile(`(?i)^(stock|quota|credits?|amount|coins|funds)$`),
	}
)

// draftScale guesses the scale of a decimal column that declares none.
func draftScale(c *catalog.Column) int {
	const guess, most = 4, 8
	if c.Size == 0 {
		return guess
	}
	return min(c.Scale, most)
}

// Draft returns a file that replicates every column of a table, with a debit and a credit of its first counter.
// If counters is nil, it takes the exact numbers that do not look like references, provided that one of them is clearly the balance.
func Draft(ctx context.Context, db *sql.DB, d sqldb.Dialect, name string, counters []string) ([]byte, error) {
	t, err := catalog.Read(ctx, db, d.Dialect, name)
	if err != nil {
		return nil, err
	}
	c := &Config{Table: name, ID: draftKey(t), AccountField: "account", Columns: map[string]column{}}
	if c.ID == nil {
		return nil, fmt.Errorf("table %q has no primary key or unique index, so nothing identifies a row; add one", name)
	}
	if err := findTicks(ctx, db, t); err != nil {
		return nil, err
	}
	if len(c.ID) == 1 && looksGenerated(t.Column(c.ID[0])) {
		c.IDs = idsBySidecar
	}
	if counters == nil {
		if counters, err = guessCounters(ctx, db, t); err != nil {
			return nil, err
		}
	}
	if err := c.draftColumns(t, counters); err != nil {
		return nil, err
	}
	if err := c.draftBounds(ctx, db, d); err != nil {
		return nil, err
	}
	return c.encodeDraft()
}

// findTicks treats as numbers the times that an ORM stores in SQLite as milliseconds.
func findTicks(ctx context.Context, db *sql.DB, t *catalog.Table) error {
	for _, c := range t.Columns {
		if t.Dialect != barrier.SQLite || c.Class != catalog.Timestamp {
			continue
		}
		if hasTicks, err := hasRow(ctx, db, "SELECT 1 FROM "+t.SQL()+" WHERE typeof("+catalog.Quote(t.Dialect, c.Name)+") IN ('integer', 'real') LIMIT 1"); err != nil {
			return fmt.Errorf("look at the values of %q: %w", c.Name, err)
		} else if hasTicks {
			c.Class = catalog.Float
		}
	}
	return nil
}

func draftKey(t *catalog.Table) (key []string) {
	for _, index := range t.Uniques {
		if index.Primary || key == nil && !index.Partial {
			key = index.Columns
		}
	}
	return key
}

func isIndexed(t *catalog.Table, name string) bool {
	return slices.ContainsFunc(t.Uniques, func(index *catalog.Index) bool { return slices.Contains(index.Columns, name) })
}

func isFlag(c *catalog.Column) bool { return strings.HasPrefix(strings.ToLower(c.Type), "tinyint(1)") }

type noBalanceError struct{ error }

func guessCounters(ctx context.Context, db *sql.DB, t *catalog.Table) ([]string, error) {
	var counters, numbers []string
	for _, c := range t.Columns {
		isReference := referenceName.MatchString(c.Name) || slices.ContainsFunc(t.ForeignKeys, func(key *catalog.ForeignKey) bool { return slices.Contains(key.Columns, c.Name) })
		if c.Class != catalog.Integer && c.Class != catalog.Decimal || isFlag(c) || c.Computed || isReference || versionName.MatchString(c.Name) || isIndexed(t, c.Name) {
			continue
		}
		numbers = append(numbers, c.Name)
		switch hasNull, err := hasRow(ctx, db, "SELECT 1 FROM "+t.SQL()+" WHERE "+catalog.Quote(t.Dialect, c.Name)+" IS NULL LIMIT 1"); {
		case err != nil:
			return nil, fmt.Errorf("look for NULL in %q: %w", c.Name, err)
		case attributeName.MatchString(c.Name):
		case !hasNull, clearBalance([]string{c.Name}) != "":
			counters = append(counters, c.Name)
		}
	}
	balance := clearBalance(counters)
	if balance == "" {
		return nil, noBalanceError{fmt.Errorf("no column of %q is clearly the balance; name the amounts with --counters, the balance first, or pass --no-counters. "+
			"A counter must be an integer or a decimal, and the candidates are %q", t.Name, numbers)}
	}
	return slices.Insert(slices.DeleteFunc(counters, func(name string) bool { return name == balance }), 0, balance), nil
}

// clearBalance returns the only name that looks most like a balance, or "".
func clearBalance(names []string) string {
	for _, pattern := range balanceNames {
		switch matching := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !pattern.MatchString(name) }); len(matching) {
		case 0:
		case 1:
			return matching[0]
		default:
			return ""
		}
	}
	return ""
}

func (c *Config) draftColumns(t *catalog.Table, counters []string) error {
	for _, name := range counters {
		found := t.Column(name)
		switch {
		case found == nil, found.Class != catalog.Integer && found.Class != catalog.Decimal:
			return fmt.Errorf("table %q has no integer or decimal column %q", c.Table, name)
		case found.Class == catalog.Decimal:
			c.Columns[found.Name] = column{Type: decimalType, Scale: new(scale(draftScale(found)))}
		default:
			c.Columns[found.Name] = column{}
		}
		c.order = append(c.order, found.Name)
	}
	for _, found := range t.Columns {
		if !found.Computed && !slices.Contains(c.ID, found.Name) && !slices.Contains(c.order, found.Name) {
			c.Columns[found.Name] = draftDescriptive(t, found)
			c.order = append(c.order, found.Name)
		}
	}
	c.index()
	return c.checkColumns()
}

func draftDescriptive(t *catalog.Table, c *catalog.Column) column {
	col := column{Type: descriptiveType(c)}
	isShared := func(columns []string) bool { return len(columns) > 1 && slices.Contains(columns, c.Name) }
	isFixed := isIndexed(t, c.Name) || col.Type == rawType || slices.ContainsFunc(t.ForeignKeys, func(key *catalog.ForeignKey) bool { return isShared(key.Columns) })
	for _, check := range t.Checks {
		isFixed = isFixed || isShared(check.Columns)
		if slices.Equal(check.Columns, []string{c.Name}) && strings.Contains(strings.ToLower(check.Expression), "json_valid") { // MariaDB and SQLite declare JSON so.
			col.Type = jsonType
		}
	}
	if isFlag(c) {
		col.Type = booleanType
	}
	col.KeepNull = col.Type == textType && !c.NotNull
	col.CopyOnly = c.Stamped || versionName.MatchString(c.Name) || strings.Contains(strings.ToLower(c.Type), "time") && stampName.MatchString(c.Name)
	col.Editable = !isFixed && !col.CopyOnly
	return col
}

// draftBounds states the table's constraints as bounds. The first counter also gets the min 0, unless a row is below that.
func (c *Config) draftBounds(ctx context.Context, db *sql.DB, d sqldb.Dialect) error {
	l, err := readLayout(ctx, c, db, d)
	if err != nil {
		return err
	}
	if !l.isUsable {
		return l.findings.refusal()
	}
	for _, check := range l.checks() {
		required, _ := l.inequalitiesOf(check) // A check of the draft names a constraint that is not understood.
		for _, q := range required {
			switch col, side, text := c.boundFor(q); {
			case col == nil, c.implies(q):
			case side == "min":
				col.Min = &bound{text: text}
			default:
				col.Max = &bound{text: text}
			}
			if err := c.compileBounds(); err != nil {
				return err
			}
		}
	}
	if len(l.fields) == 0 || !l.fields[0].isCounter() || l.fields[0].Min != nil {
		return nil
	}
	first := l.fields[0]
	negative, err := l.selectIDs(ctx, db, " AND "+first.quoted+" < 0 LIMIT 1")
	if len(negative) == 0 {
		first.Min = &bound{text: "0"}
	}
	return err
}

// mapping builds YAML whose keys keep their order. Its values take one line each, unless they are mappings themselves.
type mapping struct {
	entries []*yaml.Node
	err     error
}

func (m *mapping) node() *yaml.Node { return &yaml.Node{Kind: yaml.MappingNode, Content: m.entries} }

func (m *mapping) add(name string, value any) *mapping {
	key, encoded := new(yaml.Node), new(yaml.Node)
	if inner, isMapping := value.(*mapping); isMapping {
		encoded = inner.node()
		m.err = errors.Join(m.err, inner.err)
	} else {
		m.err = errors.Join(m.err, encoded.Encode(value))
		encoded.Style |= yaml.FlowStyle
	}
	key.SetString(name)
	m.entries = append(m.entries, key, encoded)
	return m
}

func (c *Config) draftedColumns() *mapping {
	columns := new(mapping)
	for _, col := range c.columns {
		written := c.Columns[col.name]
		written.Min, written.Max = col.Min, col.Max
		columns.add(col.name, written)
	}
	return columns
}

func (c *Config) encodeDraft() ([]byte, error) {
	var file mapping
	file.add("table", c.Table).add("id", c.ID)
	if c.IDs != "" {
		file.add("ids", c.IDs)
	}
	file.add("account_field", c.AccountField).add("use_defaults", true).add("columns", c.draftedColumns())
	if err := c.draftBranches(&file); err != nil {
		return nil, err
	}
	return file.encode()
}

func (m *mapping) encode() ([]byte, error) {
	text := bytes.NewBufferString("# A draft. Review the counters, their scales and bounds, and the branches before you adopt the table. See docs/reference/sidecar.md.\n")
	encoder := yaml.NewEncoder(text)
	encoder.SetIndent(2)
	err := errors.Join(m.err, encoder.Encode(m.node()), encoder.Close())
	return text.Bytes(), err
}

func (c *Config) draftBranches(file *mapping) error {
	i := slices.IndexFunc(c.columns, func(col *column) bool { return col.isCounter() || col.Editable })
	if i < 0 {
		return fmt.Errorf("table %q has no column that a branch could change", c.Table)
	}
	first := c.columns[i]
	if !first.isCounter() {
		replace := map[string]any{first.name: map[string]string{"from": "payload.from", "to": "payload.to"}}
		file.add("branches", new(mapping).add("change", new(mapping).add("replace", replace)))
		return nil
	}
	amount := "payload.amount"
	if first.Type == decimalType {
		amount = "decimal(payload.amount)"
	}
	branch := func(phase, delta string) *mapping {
		return new(mapping).add("payload", []string{"amount"}).add("refuse", amount+` > 0 ? "" : "the amount must be positive"`).add(phase, map[string]string{first.name: delta})
	}
	file.add("conserved", new(mapping).add("total", map[string]any{"columns": []string{first.name}}))
	file.add("branches", new(mapping).add("debit", branch("try", "-"+amount)).add("credit", branch("confirm", amount)))
	return nil
}
