package sidecar

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// This file reads a file with the key tables. Each table becomes a Config of its own, which is called a member of the file.

const maxTables = 64

// tableSpec is an entry of the key tables.
type tableSpec struct {
	ID      names             `yaml:"id"`
	Columns map[string]column `yaml:"columns,omitempty"`
	Unique  []uniqueSpec      `yaml:"unique,omitempty"`
	// References has, by column, the table whose id it contains.
	References map[string]string `yaml:"references,omitempty"`
	Due        *dueRule          `yaml:"due,omitempty"`
}

// hasTables is true for a file with the key tables, and isMember for one of its tables.
func (c *Config) hasTables() bool { return c.Tables != nil }

func (c *Config) isMember() bool { return c.file != nil }

// StoredName is the name under which Lockstep keeps the file's accounts.
func (c *Config) StoredName() string {
	if c.isMember() {
		return c.file.Name
	}
	return cmp.Or(c.Name, c.Table)
}

// Describe names the file's tables for a message.
func (c *Config) Describe() string {
	if c.hasTables() {
		return fmt.Sprintf("the schema of %q (%s)", c.Name, strings.Join(slices.Sorted(maps.Keys(c.Tables)), ", "))
	}
	return fmt.Sprintf("table %q", c.Table)
}

// perTable returns a Config for each table, parents first.
func (c *Config) perTable() []*Config {
	if c.hasTables() {
		return c.members
	}
	return []*Config{c}
}

// member returns nil if the file does not list a table.
func (c *Config) member(table string) *Config {
	if i := slices.IndexFunc(c.members, func(m *Config) bool { return m.Table == table }); i >= 0 {
		return c.members[i]
	}
	return nil
}

func (c *Config) compileTables() error {
	if err := errors.Join(c.checkTablesKeys(), checkVersion(c.Version)); err != nil {
		return err
	}
	var errs []error
	taken := map[string]bool{}
	for _, name := range slices.Sorted(maps.Keys(c.Tables)) {
		m := c.newMember(name)
		c.members = append(c.members, m)
		errs = append(errs, claim("tables", name, taken), inTable(name, m.checkMember()))
	}
	if err := errors.Join(errs...); err != nil {
		return err
	}
	for _, m := range c.members {
		errs = append(errs, inTable(m.Table, m.compileBounds()), inTable(m.Table, m.compileLinks(c.Tables[m.Table])), inTable(m.Table, m.checkDue()))
	}
	if err := errors.Join(append(errs, c.checkConserved())...); err != nil {
		return err
	}
	return errors.Join(c.sortParentsFirst(), c.compileBranches())
}

// inTable starts each line of an error with the table's key.
func inTable(name string, err error) error {
	if err == nil {
		return nil
	}
	prefix := fmt.Sprintf("tables.%.80s.", name)
	return errors.New(prefix + strings.ReplaceAll(err.Error(), "\n", "\n"+prefix))
}

// checkTablesKeys refuses the keys that only a file for one table has.
func (c *Config) checkTablesKeys() (err error) {
	for _, key := range []struct {
		name   string
		isSet  bool
		remedy string
	}{
		{"table, id and columns", c.Table != "" || c.ID != nil || c.Columns != nil, "list the table under tables"},
		{"account_field", c.AccountField != "", "each row of a branch names its own id"},
		{"ids", c.IDs != "", "an insert is refused if its id is taken, so let the client choose it, or use new_id() or new_integer_id()"},
		{"history and regional_history", c.History != nil || c.RegionalHistory != nil, "list a history table under tables, and insert its rows"},
		{"lock", c.Lock != "", "remove it"},
		{"allow_unregistered_tries", c.AllowUnregisteredTries, "its branches run only with Execute"},
	} {
		if key.isSet {
			err = errors.Join(err, fmt.Errorf("%s: not possible in a file with tables; %s", key.name, key.remedy))
		}
	}
	if len(c.Tables) == 0 || len(c.Tables) > maxTables {
		err = errors.Join(err, fmt.Errorf("tables: list 1 to %d tables", maxTables))
	}
	if _, isTable := c.Tables[c.Name]; isTable || !branchName.MatchString(c.Name) {
		err = errors.Join(err, fmt.Errorf("name: %.80q must be lower-case letters, digits and hyphens, and no table's name; it is stored with the data", c.Name))
	}
	return err
}

func (c *Config) newMember(name string) *Config {
	spec := c.Tables[name]
	m := &Config{
		file: c, Table: name, ID: spec.ID, Columns: spec.Columns, order: slices.Sorted(maps.Keys(spec.Columns)), due: spec.Due, UseDefaults: true,
		Branches: c.Branches, RetiredBranches: c.RetiredBranches, Conserved: c.Conserved,
		AllowConstraints: c.AllowConstraints, AllowNullFields: c.AllowNullFields, AllowRowSecurity: c.AllowRowSecurity,
	}
	m.index()
	return m
}

func (c *Config) checkMember() error {
	errs := []error{c.checkColumns()}
	if strings.ContainsAny(c.Table, ":{}") {
		errs = append(errs, errors.New("name: a colon or a brace is not possible"))
	}
	for _, col := range c.columns {
		if col.Adopt || col.Personal || col.Editable {
			errs = append(errs, fmt.Errorf("columns.%s: adopt, personal and editable are not possible in a file with tables; "+
				"a branch changes a replaceable column with set, and a delete erases every column", col.name))
		}
	}
	return errors.Join(errs...)
}

// sortParentsFirst refuses a circle of references, because no region could insert its rows one by one.
func (c *Config) sortParentsFirst() error {
	var sorted []*Config
	for left := c.members; len(left) > 0; {
		isReady := func(m *Config) bool {
			return !slices.ContainsFunc(m.links, func(k link) bool { return k.parent != m && slices.Contains(left, k.parent) })
		}
		i := slices.IndexFunc(left, isReady)
		if i < 0 {
			return fmt.Errorf("tables: the references among %s form a circle; remove one, and its foreign key", joinEach(left, ", ", func(m *Config) string { return m.Table }))
		}
		sorted = append(sorted, left[i])
		left = slices.Delete(slices.Clone(left), i, i+1)
	}
	c.members = sorted
	return nil
}

// conservedColumn finds a column of the key conserved, which a file with tables spells as TABLE.COLUMN.
func (c *Config) conservedColumn(section, name string) (*column, error) {
	if !c.hasTables() {
		return c.counter(section, name)
	}
	for _, m := range c.members {
		if own, isOwn := strings.CutPrefix(name, m.Table+"."); isOwn && m.byName[own] != nil {
			return m.counter(section, own)
		}
	}
	return nil, fmt.Errorf("%s.%.80s: the file lists no such column; write it as TABLE.COLUMN", section, name)
}
