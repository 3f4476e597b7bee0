package sidecar

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"regexp"
	"slices"
	"sort"
	"strings"
	"unicode"
	"unicode/utf8"

	"gopkg.in/yaml.v3"
)

// This file reads the sidecar's YAML file. docs/reference/sidecar.md describes its keys.

const (
	maxFileBytes = 1 << 20
	maxNameBytes = 63 // PostgreSQL truncates a longer identifier.
	maxColumns   = 128
)

// Config is a checked file.
type Config struct {
	// Name and Tables replace Table and the keys that describe it; see tablesfile.go.
	Name   string               `yaml:"name"`
	Tables map[string]tableSpec `yaml:"tables"`

	Table string `yaml:"table"`
	ID    names  `yaml:"id"`
	// IDs says who keeps generated ids apart; see ids.go.
	IDs string `yaml:"ids"`
	// AccountField is the payload's field with the row's id.
	AccountField string            `yaml:"account_field"`
	Columns      map[string]column `yaml:"columns"`
	// Lock is an optional integer column that shows the row's open replacements.
	Lock string `yaml:"lock"`
	// History has the types of each history table's own columns.
	History   map[string]map[string]string `yaml:"history"`
	Branches  map[string]*template         `yaml:"branches"`
	App       string                       `yaml:"app"`
	Conserved map[string]quantity          `yaml:"conserved"`
	// RetiredBranches get no new plans, but their stored ones still end and replicate.
	RetiredBranches []string `yaml:"retired_branches"`
	// AllowConstraints names the constraints that no plan can break, although the sidecar cannot prove that.
	AllowConstraints []string `yaml:"allow_constraints"`
	// Version is stored with each plan. A transaction never has plans of two versions.
	Version string `yaml:"version"`
	// AllowNullFields lets a plan's top-level fields be null. AllowUnregisteredTries lets a client try a branch before it registers it.
	AllowNullFields        bool `yaml:"allow_null_fields"`
	AllowUnregisteredTries bool `yaml:"allow_unregistered_tries"`
	// AllowRowSecurity states that the tables' policies admit every row for the sidecar's user.
	AllowRowSecurity bool `yaml:"allow_row_security"`
	// UseDefaults gives a new row the table's defaults for the columns that its request leaves out.
	UseDefaults bool `yaml:"use_defaults"`
	// RegionalHistory names the history tables that are neither copied nor compared.
	RegionalHistory []string `yaml:"regional_history"`

	// order has the names of Columns as the file lists them, and columns their completed definitions.
	order         []string
	columns       []*column
	byName, byKey map[string]*column
	limits        []limit

	// members are those of a file with tables, parents first. A member has its file, its links and its rule for due rows.
	members []*Config
	file    *Config
	links   []link
	due     *dueRule
}

func (c *Config) index() {
	for _, name := range c.order {
		col := c.Columns[name].named(name)
		if c.isMember() { // A quantity is summed from a state alone, which must therefore tell the tables apart.
			col.key = c.Table + "." + col.key
		}
		c.columns = append(c.columns, col)
		put(&c.byName, name, col)
		put(&c.byKey, col.key, col)
	}
}

var branchName = regexp.MustCompile(`^[a-z][a-z0-9-]{0,62}$`)

// Load reads and checks a file. Its error names every wrong key.
func Load(path string) (*Config, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	text, err := io.ReadAll(io.LimitReader(file, maxFileBytes+1))
	if err := errors.Join(err, file.Close()); err != nil {
		return nil, fmt.Errorf("read %s: %w", path, err)
	}
	c, err := parse(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return c, nil
}

func parse(text []byte) (*Config, error) {
	if len(text) > maxFileBytes {
		return nil, fmt.Errorf("the file exceeds %d bytes", maxFileBytes)
	}
	var c Config
	decoder := yaml.NewDecoder(bytes.NewReader(text))
	decoder.KnownFields(true)
	if err := decoder.Decode(&c); err != nil && !errors.Is(err, io.EOF) {
		return nil, withoutGoTypes(withLine(err, text))
	}
	var more any
	if err := decoder.Decode(&more); more != nil || err != nil && !errors.Is(err, io.EOF) {
		return nil, errors.New("text follows the first YAML document; list several tables under the key tables")
	}
	var ordered struct{ Columns, Branches, Conserved, Tables yaml.Node }
	if err := yaml.Unmarshal(text, &ordered); err != nil {
		return nil, err
	}
	if c.hasTables() {
		err := errors.Join(checkFilled(&ordered.Tables, "tables"), checkFilled(&ordered.Branches, "branches"), checkFilled(&ordered.Conserved, "conserved"))
		if err != nil {
			return nil, err
		}
		return &c, c.compileTables()
	}
	for i := 0; i < len(ordered.Columns.Content); i += 2 {
		c.order = append(c.order, ordered.Columns.Content[i].Value)
	}
	if !slices.Equal(slices.Sorted(slices.Values(c.order)), slices.Sorted(maps.Keys(c.Columns))) { // A YAML alias or merge has no order of its own.
		c.order = slices.Sorted(maps.Keys(c.Columns))
	}
	c.index()
	if err := errors.Join(checkFilled(&ordered.Columns, "columns"), checkFilled(&ordered.Branches, "branches"), checkFilled(&ordered.Conserved, "conserved"),
		c.checkTable(), c.checkHistory(), c.checkConserved(), checkVersion(c.Version)); err != nil {
		return nil, err
	}
	return &c, errors.Join(c.compileBounds(), c.compileBranches())
}

// checkFilled rejects a key without a value in a column or a branch. It would read as no bound, or as no change.
func checkFilled(node *yaml.Node, path ...string) (err error) {
	const entryDepth = 2 // A column or a branch may itself be empty.
	isTablesColumn := len(path) == 4 && path[0] == "tables" && path[2] == "columns"
	if node.Tag == "!!null" && len(path) > entryDepth && !isTablesColumn {
		return fmt.Errorf("line %d: %s has no value", node.Line, strings.Join(path, "."))
	}
	for i := 0; node.Kind == yaml.MappingNode && i < len(node.Content); i += 2 {
		err = errors.Join(err, checkFilled(node.Content[i+1], append(slices.Clip(path), node.Content[i].Value)...))
	}
	if node.Kind == yaml.SequenceNode && path[len(path)-1] == "rows" {
		for _, row := range node.Content {
			err = errors.Join(err, checkFilled(row, path...))
		}
	}
	return err
}

var goType = regexp.MustCompile(` (in type|into) (map\[string\])*\*?sidecar\.\w+`)

func withoutGoTypes(err error) error { return errors.New(goType.ReplaceAllString(err.Error(), "")) }

// withLine completes an error for which the YAML library has no line number, such as one in the first line or a wrong byte.
func withLine(err error, text []byte) error {
	lines := bytes.SplitAfter(text, []byte("\n"))
	first := sort.Search(len(lines), func(i int) bool {
		var document yaml.Node
		again := yaml.Unmarshal(slices.Concat(lines[:i+1]...), &document)
		return again != nil && again.Error() == err.Error()
	})
	cause := strings.TrimPrefix(err.Error(), "yaml: ")
	switch {
	case first == len(lines) || strings.HasPrefix(cause, "line "):
		return err
	case bytes.HasPrefix(lines[first], []byte("```")):
		cause += "; remove the Markdown fence"
	}
	return fmt.Errorf("yaml: line %d: %s", first+1, cause)
}

// checkName admits any name that can be quoted. A question mark would be taken for a placeholder.
func checkName(key, name string) error {
	if name == "" || len(name) > maxNameBytes || !utf8.ValidString(name) || strings.ContainsFunc(name, unicode.IsControl) || strings.Contains(name, "?") {
		return fmt.Errorf("%s: %.80q must be a name of 1 to %d bytes, without control characters or a question mark", key, name, maxNameBytes)
	}
	return nil
}

// claim checks a name that must differ from those in taken. Some databases ignore case.
func claim(key, name string, taken map[string]bool) error {
	if taken[strings.ToLower(name)] {
		return fmt.Errorf("%s: %q is named twice", key, name)
	}
	taken[strings.ToLower(name)] = true
	return checkName(key, name)
}

func (c *Config) checkTable() error {
	errs := []error{c.checkColumns()}
	if c.Name != "" {
		errs = append(errs, errors.New("name: it belongs to a file with the key tables"))
	}
	if c.AccountField == "" || strings.Contains(c.AccountField, ".") {
		errs = append(errs, errors.New("account_field: it must name a top-level field of the payloads"))
	}
	return errors.Join(errs...)
}

func (c *Config) checkColumns() error {
	taken := map[string]bool{}
	errs := []error{checkName("table", c.Table)}
	if len(c.ID) == 0 || len(c.ID) > maxKeyColumns {
		errs = append(errs, fmt.Errorf("id: name 1 to %d columns", maxKeyColumns))
	}
	for _, name := range c.ID {
		errs = append(errs, claim("id", name, taken))
	}
	if c.IDs != "" && c.IDs != idsBySidecar && c.IDs != idsByApplication {
		errs = append(errs, fmt.Errorf("ids: %.80q must be sidecar or application", c.IDs))
	}
	if strings.Contains("."+strings.ToLower(c.Table), ".lockstep_") {
		errs = append(errs, errors.New("table: the prefix lockstep_ is reserved"))
	}
	if len(c.Columns) == 0 && !c.isMember() || len(c.Columns) > maxColumns {
		errs = append(errs, fmt.Errorf("columns: list 1 to %d columns", maxColumns))
	}
	for _, col := range c.columns {
		errs = append(errs, checkName("columns", col.name), col.check())
		for _, name := range col.SQLNames {
			if col.isStored() {
				errs = append(errs, claim("columns", name, taken))
			}
		}
	}
	if c.Lock != "" {
		errs = append(errs, claim("lock", c.Lock, taken))
	}
	return errors.Join(errs...)
}

func (c *Config) checkHistory() (err error) {
	tables := map[string]bool{strings.ToLower(c.Table): true}
	for _, table := range slices.Sorted(maps.Keys(c.History)) {
		err = errors.Join(err, claim("history", table, tables))
		taken := map[string]bool{}
		for _, name := range historyKey {
			taken[name] = true
		}
		for _, name := range slices.Sorted(maps.Keys(c.History[table])) {
			err = errors.Join(err, claim("history."+table, name, taken))
			if kind := c.History[table][name]; !slices.Contains([]string{integerType, decimalType, textType, timestampType}, kind) {
				err = errors.Join(err, fmt.Errorf("history.%s.%s: %q must be integer, decimal, text or timestamp", table, name, kind))
			}
		}
	}
	for _, table := range c.RegionalHistory {
		if _, isListed := c.History[table]; !isListed {
			err = errors.Join(err, fmt.Errorf("regional_history: the file lists no table %.80q under history", table))
		}
	}
	return err
}

func (c *Config) compileBranches() (err error) {
	if len(c.Branches) == 0 {
		return errors.New("branches: list at least one")
	}
	taken := map[string]bool{}
	for _, name := range slices.Concat(slices.Sorted(maps.Keys(c.Branches)), c.RetiredBranches) {
		if taken[name] {
			err = errors.Join(err, fmt.Errorf("retired_branches: %.80q is named twice", name))
		}
		taken[name] = true
		if !branchName.MatchString(name) || name == closeBranch || name == "lockstep" || name == "accounts" {
			err = errors.Join(err, fmt.Errorf("branches: %.80q must be lower-case letters, digits and hyphens, and not close, accounts or lockstep", name))
		}
		switch t := c.Branches[name]; {
		case t.isEmpty():
		case c.hasTables():
			err = errors.Join(err, t.compileRows(c, "branches."+name))
		case t.Rows != nil:
			err = errors.Join(err, fmt.Errorf("branches.%s.rows: it needs a file with the key tables", name))
		default:
			err = errors.Join(err, t.compile(c, "branches."+name))
		}
	}
	return err
}

// needsApp returns a branch whose plans the application makes, or "".
func (c *Config) needsApp() string {
	for _, name := range slices.Sorted(maps.Keys(c.Branches)) {
		if c.Branches[name].isEmpty() {
			return name
		}
	}
	return ""
}
