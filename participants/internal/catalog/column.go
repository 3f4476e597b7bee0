package catalog

import (
	"database/sql"
	"math"
	"regexp"
	"strings"
	"unicode/utf8"

	"github.com/lockstep-tx/lockstep/participants/barrier"
)

// Class groups the SQL types that hold the same kind of value.
type Class int

// The classes.
const (
	Other Class = iota
	Integer
	Decimal
	Float
	Text
	Boolean
	Timestamp
	Date
	UUID
	JSON
	Binary
)

// Column is a column's definition.
type Column struct {
	// Type is the database's own spelling.
	Name, Type string
	Class      Class
	// Least and Most are the range of an Integer.
	Least, Most int64
	Unsigned    bool
	// Size is a Decimal's digits, a Text's characters or a Binary's bytes. It is 0 if there is no limit that matters.
	Size int
	// Scale is the number of digits after the point in a Timestamp, and in a Decimal that has a Size.
	Scale int
	// Labels are the values of an enum.
	Labels []string
	// Padded means that trailing spaces are not kept as they were written.
	Padded bool
	// Collation and Charset are MySQL's. Charset is set only if it lacks some characters.
	Collation, Charset string

	NotNull, HasDefault bool
	// Default is valid if it is a constant.
	Default sql.NullString
	// The database numbers a Serial column, derives a Computed one from others, and sets a Stamped one at each update.
	Serial, Computed, Stamped bool
	// DeniedSequence names a PostgreSQL sequence that the default needs, and that the current user may not use.
	DeniedSequence string
	// expression gives a Computed column its value. For the others it is the default.
	expression string
}

var (
	typeArguments = regexp.MustCompile(`\(\s*(\d+)\s*(?:,\s*(\d+)\s*)?\)`)
	firstWord     = regexp.MustCompile(`^[a-z0-9_]*`)
	integerBits   = map[string]int{"tinyint": 8, "smallint": 16, "mediumint": 24, "int": 32, "integer": 32, "bigint": 64}
	classes       = map[string]Class{
		"numeric": Decimal, "decimal": Decimal, "real": Float, "float": Float, "double": Float, "bool": Boolean, "boolean": Boolean,
		"character": Text, "char": Text, "varchar": Text, "nvarchar": Text, "citext": Text, "clob": Text, "enum": Text,
		"tinytext": Text, "text": Text, "mediumtext": Text, "longtext": Text,
		"timestamp": Timestamp, "timestamptz": Timestamp, "datetime": Timestamp, "date": Date, "uuid": UUID, "json": JSON, "jsonb": JSON,
		"binary": Binary, "varbinary": Binary, "tinyblob": Binary, "blob": Binary, "mediumblob": Binary, "longblob": Binary, "bytea": Binary,
	}
)

// IgnoresCase reports whether the collation does.
func (c *Column) IgnoresCase() bool { return strings.HasSuffix(c.Collation, "_ci") }

// HasVaryingDefault reports whether the database computes the value for a new row that leaves the column out.
func (c *Column) HasVaryingDefault() bool {
	isNull := strings.EqualFold(firstWord.FindString(strings.ToLower(c.expression)), "null")
	return c.Serial || c.HasDefault && !c.Computed && !c.Default.Valid && !isNull
}

// classify derives the class and the limits from Type.
func (c *Column) classify(d barrier.Dialect) {
	const microseconds = 6
	spelled := strings.ToLower(c.Type)
	base := firstWord.FindString(spelled)
	arguments := typeArguments.FindStringSubmatch(spelled)
	if arguments != nil {
		c.Size = digitsValue(arguments[1])
		c.Scale = digitsValue(arguments[2])
	}
	c.Class = classes[base]
	c.Unsigned = d == barrier.MySQL && strings.Contains(spelled, " unsigned")
	switch {
	case strings.HasSuffix(spelled, "]"):
		c.Class = Other
	case d == barrier.SQLite && strings.Contains(spelled, "int"): // SQLite has 64 bits whatever the declared type.
		c.setBits(64)
	case d == barrier.SQLite && (c.Class == Text || c.Class == UUID || strings.Contains(spelled, "char")): // It enforces no length or format.
		c.Class = Text
		c.Size = 0
	case integerBits[base] > 0:
		c.setBits(integerBits[base])
	case d == barrier.MySQL && spelled == "bit(1)":
		c.Class = Boolean
	case c.Class == Timestamp && (arguments != nil || d == barrier.MySQL):
		c.Scale = c.Size
	case c.Class == Timestamp:
		c.Scale = microseconds
	case base == "enum":
		c.Labels = stringsIn(d, c.Type)
		c.Size = 0
	case base == "tinytext":
		c.Size = math.MaxUint8 / utf8.UTFMax
	case c.Class == Text:
		c.Padded = strings.HasPrefix(spelled, "char(") || strings.HasPrefix(spelled, "character(")
	}
}

func (c *Column) setBits(bits int) {
	c.Class = Integer
	c.Most = math.MaxInt64 >> (64 - bits)
	if c.Unsigned {
		c.Most = math.MaxInt64 >> max(0, 63-bits)
	} else {
		c.Least = -c.Most - 1
	}
}

func digitsValue(digits string) (n int) {
	for _, digit := range digits {
		n = n*10 + int(digit-'0')
	}
	return n
}
