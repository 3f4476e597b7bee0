package sidecar

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"gopkg.in/yaml.v3"

	"github.com/lockstep-tx/lockstep/participants/internal/catalog"
	"github.com/lockstep-tx/lockstep/participants/sqldb"
)

// This file drafts a file with tables.

var (
	notInBranchName = regexp.MustCompile(`[^a-z0-9]+`)
	celName         = regexp.MustCompile(`^[A-Za-z_]\w*$`)
)

// DraftTables returns a file with the columns and constraints of some tables, and branches that change one row each.
// counters are spelled TABLE.COLUMN. If it is nil, a table has counters only if one of its columns is clearly a balance.
func DraftTables(ctx context.Context, db *sql.DB, d sqldb.Dialect, name string, tables, counters []string) ([]byte, error) {
	file := &Config{Name: name}
	found := map[*Config]*catalog.Table{}
	for _, table := range tables {
		t, err := catalog.Read(ctx, db, d.Dialect, table)
		if err != nil {
			return nil, err
		}
		m := &Config{file: file, Table: table, ID: draftKey(t), Columns: map[string]column{}}
		if m.ID == nil {
			return nil, fmt.Errorf("table %q has no primary key or unique index, so nothing identifies a row; add one", table)
		}
		if err := m.draftMember(ctx, db, d, t, counters); err != nil {
			return nil, fmt.Errorf("table %q: %w", table, err)
		}
		file.members, found[m] = append(file.members, m), t
	}
	for _, counter := range counters {
		if !slices.ContainsFunc(tables, func(table string) bool { return strings.HasPrefix(counter, table+".") }) {
			return nil, fmt.Errorf("write the counter %q as TABLE.COLUMN, with one of the tables", counter)
		}
	}
	var specs, branches mapping
	for _, m := range file.members {
		specs.add(m.Table, m.draftSpec(found[m]))
		m.draftRowBranches(&branches)
	}
	text, err := new(mapping).add("name", name).add("tables", &specs).add("branches", &branches).encode()
	if err == nil {
		_, err = parse(text)
	}
	return text, err
}

func (c *Config) draftMember(ctx context.Context, db *sql.DB, d sqldb.Dialect, t *catalog.Table, counters []string) error {
	if err := findTicks(ctx, db, t); err != nil {
		return err
	}
	var own []string
	for _, counter := range counters {
		if name, isOwn := strings.CutPrefix(counter, c.Table+"."); isOwn {
			own = append(own, name)
		}
	}
	if counters == nil {
		var err error
		if own, err = guessCounters(ctx, db, t); err != nil && !errors.As(err, new(noBalanceError)) {
			return err
		}
	}
	if err := c.draftColumns(t, own); err != nil {
		return err
	}
	for name, col := range c.Columns {
		isExchangeable := !t.Column(name).NotNull || col.Type == textType && t.Column(name).Labels == nil
		isExchangeable = isExchangeable && !slices.ContainsFunc(t.ForeignKeys, func(key *catalog.ForeignKey) bool { return slices.Contains(key.Columns, name) })
		isLinked := isIndexed(t, name) && isExchangeable && col.Type != rawType && !slices.ContainsFunc(t.Checks, func(check catalog.Check) bool { return len(check.Columns) > 1 })
		col.Replaceable, col.Editable = col.Editable || isLinked && !col.CopyOnly && !c.byName[name].isCounter(), false
		c.Columns[name] = col
	}
	return c.draftBounds(ctx, db, d)
}

// draftSpec leaves out a constraint that a file cannot state. The check names it.
func (c *Config) draftSpec(t *catalog.Table) *mapping {
	spec := new(mapping).add("id", c.ID)
	if len(c.columns) > 0 {
		spec.add("columns", c.draftedColumns())
	}
	var unique []uniqueSpec
	for _, index := range t.Uniques {
		rule, err := t.Uniqueness(index)
		if isKey := catalog.HasAll(rule.Columns, c.ID) && !rule.FoldsCase; err != nil || isKey {
			continue
		}
		u := uniqueSpec{Columns: rule.Columns, IgnoreCase: rule.FoldsCase, Unless: rule.Unless}
		if i := slices.IndexFunc(unique, func(other uniqueSpec) bool { return slices.Equal(other.Columns, u.Columns) }); i >= 0 {
			unique[i] = uniqueSpec{Columns: u.Columns, IgnoreCase: u.IgnoreCase || unique[i].IgnoreCase}
		} else {
			unique = append(unique, u)
		}
	}
	if len(unique) > 0 {
		spec.add("unique", unique)
	}
	var references map[string]string
	for _, key := range t.ForeignKeys {
		if parent := (&layout{Config: c, sql: t}).listed(key.Parent); parent != nil && len(key.Columns) == 1 && len(parent.ID) == 1 {
			put(&references, t.Column(key.Columns[0]).Name, parent.Table)
		}
	}
	if len(references) > 0 {
		spec.add("references", references)
	}
	return spec
}

func payloadField(name string) string {
	if celName.MatchString(name) && !slices.Contains([]string{"in", "null", "true", "false"}, name) {
		return "payload." + name
	}
	return "payload[" + strconv.Quote(name) + "]"
}

func (c *Config) draftRowBranches(branches *mapping) {
	id := joinEach(c.ID, ", ", payloadField)
	if len(c.ID) > 1 {
		id = "[" + id + "]"
	}
	add := func(verb, refusal, key string, value any) {
		branch, row := new(mapping), new(mapping).add("table", c.Table).add("id", id).add(key, value)
		if refusal != "" {
			branch.add("refuse", refusal)
		}
		branch.add("rows", []*yaml.Node{row.node()})
		branch.err = errors.Join(branch.err, row.err)
		branches.add(verb+"-"+notInBranchName.ReplaceAllString(strings.ToLower(c.Table), "-"), branch)
	}
	values := map[string]string{}
	for _, col := range c.columns {
		if !col.CopyOnly {
			values[col.name] = payloadField(col.name)
		}
	}
	add("insert", "", "insert", values)
	add("delete", "", "delete", true)
	if len(c.columns) == 0 || !c.columns[0].isCounter() {
		return
	}
	first, amount := c.columns[0], "payload.amount"
	if first.Type == decimalType {
		amount = "decimal(payload.amount)"
	}
	refusal := amount + ` > 0 ? "" : "the amount must be positive"`
	add("debit", refusal, "try", map[string]string{first.name: "-" + amount})
	add("credit", refusal, "confirm", map[string]string{first.name: amount})
}
