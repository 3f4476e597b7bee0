package sidecar

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"gopkg.in/yaml.v3"
)

// This file has the columns of the sidecar's file. Plans add to a counter, and replace the value of a descriptive column.

// The types of a column. The first two are those of counters.
const (
	integerType   = "integer"
	decimalType   = "decimal"
	textType      = "text"
	numberType    = "number"
	booleanType   = "boolean"
	timestampType = "timestamp"
	dateType      = "date"
	uuidType      = "uuid"
	jsonType      = "json"
	rawType       = "raw"
)

var columnTypes = []string{integerType, decimalType, textType, numberType, booleanType, timestampType, dateType, uuidType, jsonType, rawType}

const maxScale = 12

type column struct {
	Type string `yaml:"type,omitempty"`
	// Scale is a decimal's number of digits after the point. States and plans count in that smallest unit.
	Scale *scale `yaml:"scale,omitempty"`
	Min   *bound `yaml:"min,omitempty"`
	Max   *bound `yaml:"max,omitempty"`
	// SQLNames has the names that the column may have in the table. If Stored is false it has none, and only records keep its value.
	SQLNames names `yaml:"column,omitempty"`
	Stored   *bool `yaml:"stored,omitempty"`
	// Replaceable lets plans replace the value. Editable also lets PATCH /accounts/ID do so.
	Replaceable bool `yaml:"replaceable,omitempty"`
	Editable    bool `yaml:"editable,omitempty"`
	// Nullable stores an empty text as NULL. KeepNull tells the two apart.
	Nullable bool `yaml:"nullable,omitempty"`
	KeepNull bool `yaml:"keep_null,omitempty"`
	// Personal erases the value when the account closes.
	Personal bool `yaml:"personal,omitempty"`
	// CopyOnly gives a new row its value, and leaves it to each region afterwards.
	CopyOnly bool `yaml:"copy_only,omitempty"`
	// Adopt means that rows may have had a value before it was listed; see adoptcolumns.go.
	Adopt bool `yaml:"adopt,omitempty"`

	name string
	// key names the column in states and plans. It includes whatever gives a stored value its meaning. A process with another type
	// or scale in its file therefore finds an unknown column, instead of misreading an amount.
	key string
}

// keyMark separates the parts of a key. No name contains it. A key that starts with it belongs to no column.
const keyMark = "?"

func isHidden(key string) bool { return strings.HasPrefix(key, keyMark) }

// describeKey spells a key for a message.
func describeKey(key string) string {
	if name, rest, hasMore := strings.Cut(key, keyMark); hasMore {
		return name + " (" + strings.ReplaceAll(rest, keyMark, ", ") + ")"
	}
	return key
}

// named fills in the defaults.
func (c column) named(name string) *column {
	c.name = name
	c.key = name
	c.Type = cmp.Or(c.Type, integerType)
	c.Replaceable = c.Replaceable || c.Editable
	if c.SQLNames == nil {
		c.SQLNames = names{name}
	}
	switch {
	case c.Type == decimalType:
		c.key += keyMark + decimalType + strconv.Itoa(c.scale())
	case c.KeepNull:
		c.key += keyMark + "keep_null"
	case c.Type != integerType && c.Type != textType:
		c.key += keyMark + c.Type
	}
	if c.Adopt {
		c.key += keyMark + "adopt"
	}
	return &c
}

func (c *column) isCounter() bool { return c.Type == integerType || c.Type == decimalType }

// isPlainText means that the column does not tell NULL from an empty text.
func (c *column) isPlainText() bool { return c.Type == textType && !c.KeepNull }

func (c *column) isStored() bool { return c.Stored == nil || *c.Stored }

func (c *column) scale() int {
	if c.Scale == nil {
		return 0
	}
	return int(*c.Scale)
}

func (c *column) check() error {
	key := "columns." + c.name
	switch {
	case !slices.Contains(columnTypes, c.Type):
		return fmt.Errorf("%s.type: %.80q must be one of %s", key, c.Type, strings.Join(columnTypes, ", "))
	case (c.Type == decimalType) != (c.Scale != nil):
		return fmt.Errorf("%s: type: decimal and scale, its number of digits after the point, require each other", key)
	case !c.isCounter() && (c.Min != nil || c.Max != nil):
		return fmt.Errorf("%s: min and max apply only to an integer or decimal column", key)
	case c.isCounter() && (c.Replaceable || c.Personal || c.CopyOnly):
		return fmt.Errorf("%s: replaceable, editable, personal and copy_only require a descriptive type, such as text or number", key)
	case (c.Nullable || c.KeepNull) && c.Type != textType, c.Nullable && c.KeepNull:
		return fmt.Errorf("%s: nullable and keep_null require type: text, and exclude each other; the other descriptive types always keep NULL", key)
	case c.CopyOnly && (c.Replaceable || c.Personal || c.Adopt):
		return fmt.Errorf("%s: a copy_only column cannot have replaceable, editable, personal or adopt", key)
	case c.Type == rawType && c.Replaceable:
		return fmt.Errorf("%s: a raw value cannot be checked before a confirm, so it cannot be replaceable or editable", key)
	case len(c.SQLNames) == 0:
		return fmt.Errorf("%s.column: list at least one name", key)
	}
	return nil
}

// scale is read as it is written. The YAML library would read 2.5 as 2, and 010 as 8.
type scale int

func (s *scale) UnmarshalYAML(node *yaml.Node) error {
	n, err := strconv.Atoi(node.Value)
	if err != nil || n < 0 || n > maxScale {
		return fmt.Errorf("line %d: the scale %.80q must be an integer from 0 to %d", node.Line, node.Value, maxScale)
	}
	*s = scale(n)
	return nil
}

// names is one name or a list.
type names []string

func (n *names) UnmarshalYAML(node *yaml.Node) error {
	if node.Kind == yaml.ScalarNode {
		*n = names{node.Value}
		return nil
	}
	return node.Decode((*[]string)(n))
}

func (n names) MarshalYAML() (any, error) {
	if len(n) == 1 {
		return n[0], nil
	}
	return []string(n), nil
}

// counter, descriptive and replaceable return the column that a section of a plan names.
func (c *Config) counter(section, name string) (*column, error) {
	if col := c.byName[name]; col != nil && col.isCounter() {
		return col, nil
	}
	return nil, fmt.Errorf("%s.%.80s: the file lists no such integer column or decimal column", section, name)
}

func (c *Config) descriptive(section, name string) (*column, error) {
	if col := c.byName[name]; col != nil && !col.isCounter() && !col.CopyOnly {
		return col, nil
	}
	return nil, fmt.Errorf("%s.%.80s: the file lists no such text column, or other descriptive column without copy_only", section, name)
}

func (c *Config) replaceable(section, name string) (*column, error) {
	if col := c.byName[name]; col != nil && col.Replaceable {
		return col, nil
	}
	return nil, fmt.Errorf("%s.%.80s: the file lists no such replaceable column", section, name)
}

// unknownKey returns a key that belongs to no counter, or to no descriptive column, of the file.
func unknownKey[T any](c *Config, values map[string]T, areCounters bool) string {
	for key := range values {
		if col := c.byKey[key]; !isHidden(key) && (col == nil || col.isCounter() != areCounters) {
			return key
		}
	}
	return ""
}

func (c *Config) unknownKeyOf(s state) string {
	return cmp.Or(unknownKey(c, s.Columns, true), unknownKey(c, s.Texts, false))
}
