package sidecar

import (
	"cmp"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/catalog"
	"github.com/lockstep-tx/lockstep/participants/replicated"
)

// This file converts between a column's values and those of its SQL type.

// field is a column of the file together with its column in the table.
type field struct {
	*column
	sql     *catalog.Column
	dialect barrier.Dialect
	// selected is the expression that reads the column, and placeholder the one that takes an argument for it.
	quoted, selected, placeholder string
	// storable is the range of a counter.
	storable span
	// isVerbatim means that the column holds the replicated.Value itself, also while it is unsettled. Older releases expect that.
	isVerbatim bool
	// fixedBy names a constraint that keeps plans from changing a counter.
	fixedBy string
	// checks are the constraints on this descriptive column alone.
	checks []catalog.Check
}

// fittingClasses has the SQL types that each type can use. Text and raw can use any.
var fittingClasses = map[string][]catalog.Class{
	integerType: {catalog.Integer}, decimalType: {catalog.Decimal}, numberType: {catalog.Integer, catalog.Decimal, catalog.Float},
	booleanType: {catalog.Boolean, catalog.Integer}, timestampType: {catalog.Timestamp}, dateType: {catalog.Date},
	uuidType: {catalog.UUID, catalog.Text, catalog.Binary}, jsonType: {catalog.JSON, catalog.Text},
}

// descriptiveType returns the type that carries a SQL column's values.
func descriptiveType(c *catalog.Column) string {
	if strings.EqualFold(c.Type, "binary(16)") {
		return uuidType
	}
	return cmp.Or(map[catalog.Class]string{
		catalog.Integer: numberType, catalog.Decimal: numberType, catalog.Float: numberType, catalog.Text: textType, catalog.Boolean: booleanType,
		catalog.Timestamp: timestampType, catalog.Date: dateType, catalog.UUID: uuidType, catalog.JSON: jsonType,
	}[c.Class], rawType)
}

func newField(d barrier.Dialect, col *column, c *catalog.Column) *field {
	name := catalog.Quote(d, c.Name)
	f := &field{column: col, sql: c, dialect: d, quoted: name, selected: name, placeholder: "?", storable: span{max(c.Least, -math.MaxInt64), c.Most}}
	isNumeric := col.isCounter() || col.Type == numberType
	switch {
	case col.Type == textType, c.Class == catalog.Integer, d == barrier.SQLite && isNumeric:
	case d == barrier.PostgreSQL && col.Type == timestampType && strings.HasSuffix(c.Type, "with time zone"): // An early date's offset may have seconds.
		f.selected = "to_json(" + name + " AT TIME ZONE 'UTC') #>> '{}'"
	case d == barrier.PostgreSQL && (c.Class == catalog.Timestamp || c.Class == catalog.Date): // This spelling does not depend on DateStyle.
		f.selected = "to_json(" + name + ") #>> '{}'"
	case d == barrier.PostgreSQL:
		f.selected = name + "::text"
	case c.Class == catalog.Binary:
		f.selected = "CASE WHEN " + name + " IS NOT NULL THEN HEX(" + name + ") END"
		f.placeholder = "UNHEX(?)"
	case d == barrier.MySQL && c.Class == catalog.Boolean:
		f.selected = name + " + 0"
	case f.isMySQLTimestamp(): // UNIX_TIMESTAMP reads the stored instant. A local time would be ambiguous when the clocks go back.
		f.selected = "CAST(TIMESTAMP '1970-01-01 00:00:00' + INTERVAL NULLIF(UNIX_TIMESTAMP(" + name + "), 0) SECOND AS CHAR)"
		f.placeholder = "CONVERT_TZ(?, '+00:00', @@session.time_zone)"
	default:
		f.selected = "CAST(" + name + " AS CHAR)"
	}
	if col.Type == decimalType {
		most := int64(math.MaxInt64)
		if c.Size > 0 {
			most = powerOfTen(c.Size-c.Scale+col.scale()) - 1
		}
		if f.isSQLiteFloat() {
			most = min(most, powerOfTen(floatDigits)-1)
		}
		f.storable = span{-most, most}
	}
	return f
}

func (f *field) isMySQLTimestamp() bool {
	return f.dialect == barrier.MySQL && strings.HasPrefix(f.sql.Type, "timestamp")
}

// isSQLiteFloat means that SQLite stores the column's fractions in binary, whatever its declared type.
func (f *field) isSQLiteFloat() bool {
	return f.dialect == barrier.SQLite && f.sql.Class != catalog.Text
}

// typeError says why the SQL type cannot hold the column, or is nil.
func (f *field) typeError() error {
	fitting, c := fittingClasses[f.Type], f.sql
	isSQLiteText := f.dialect == barrier.SQLite && c.Class == catalog.Text && f.Type != integerType
	isSQLiteTicks := f.dialect == barrier.SQLite && c.Class == catalog.Timestamp && f.Type == numberType
	switch fits := fitting == nil || slices.Contains(fitting, c.Class) || isSQLiteText || isSQLiteTicks; {
	case !fits && f.isCounter() && c.Class == catalog.Decimal:
		return fmt.Errorf("list it with type: decimal and scale: %d", draftScale(c))
	case !fits && f.isCounter() && c.Class == catalog.Integer:
		return errors.New("list it with type: integer")
	case !fits && f.isCounter() && c.Class == catalog.Float:
		return errors.New("sums in it are not exact, so change it to a decimal type, or list it with type: number")
	case !fits, f.Type == textType && f.Replaceable && c.Class != catalog.Text:
		return fmt.Errorf("list it with type: %s", descriptiveType(c))
	case f.Type == decimalType && c.Size > 0 && f.scale() > c.Scale:
		return fmt.Errorf("it would round amounts of scale %d, so widen it, or list it with scale: %d", f.scale(), c.Scale)
	}
	return nil
}

// capacity is the greatest magnitude that a try lets a counter reach. For an integer it leaves room for concurrent confirms.
func (f *field) capacity() int64 {
	if f.Type == integerType {
		return f.storable.most / 2
	}
	return min(f.storable.most, math.MaxInt64/2)
}

// unreadableKey keeps a value that does not have the column's type, so that it counts as drift, and fails no other row's read.
func (c *column) unreadableKey() string { return keyMark + "unreadable " + c.key }

func (f *field) isUnreadable(s state) bool {
	return len(s.Texts) > 0 && s.Texts[f.unreadableKey()] != ""
}

// read puts a stored value into a row. It reads NULL in a counter as 0.
func (f *field) read(row *state, stored sql.NullString) {
	if !stored.Valid {
		return
	}
	if f.isCounter() {
		if units, isExact := f.parseUnits(stored.String); isExact {
			row.setInteger(f.key, units)
			return
		}
	} else if value, isValid := f.canonical(stored.String); isValid && f.isVerbatim {
		row.setText(f.key, replicated.Value(value))
		return
	} else if isValid {
		row.setText(f.key, replicated.NewValue(value))
		return
	}
	row.setText(f.unreadableKey(), replicated.Value(strconv.Quote(stored.String)))
}

func (f *field) parseUnits(text string) (int64, bool) {
	if f.Type == integerType {
		n, err := strconv.ParseInt(text, 10, 64)
		return n, err == nil
	}
	if n, err := strconv.ParseFloat(text, 64); err == nil && f.isSQLiteFloat() {
		text = strconv.FormatFloat(n, 'g', floatDigits, 64)
	}
	units, isExact := unitsOf(parseDecimal(text), f.scale())
	return units, isExact && f.storable.clamp(units) == units
}

// text returns the value that a row shows for a descriptive column of a state.
func (f *field) text(s state) string {
	if f.isVerbatim {
		return string(s.Texts[f.key])
	}
	text, _ := s.Texts[f.key].Text()
	return text
}

// argumentOf returns what a statement writes for a state.
func (f *field) argumentOf(s state) any {
	switch f.Type {
	case integerType:
		return s.integer(f.key)
	case decimalType:
		return f.format(s.integer(f.key))
	}
	return f.argument(f.text(s))
}

// storedValue is argumentOf for a row that was read. An unreadable value is in quotes.
func (f *field) storedValue(row state) any {
	if f.isUnreadable(row) {
		return string(row.Texts[f.unreadableKey()])
	}
	return f.argumentOf(row)
}

// argument converts a descriptive value for the placeholder.
func (f *field) argument(value string) any {
	switch {
	case value == "" && (f.Nullable || !f.isPlainText()):
		return nil
	case f.Type == booleanType:
		bit := map[string]int64{"true": 1}[value]
		if f.dialect == barrier.PostgreSQL {
			return strconv.FormatInt(bit, 10)
		}
		return bit
	case f.Type == uuidType && f.sql.Class == catalog.Binary:
		return strings.ReplaceAll(value, "-", "")
	case f.Type == numberType && f.sql.Class == catalog.Integer: // MySQL would compare a text as a float.
		if n, err := strconv.ParseInt(value, 10, 64); err == nil {
			return n
		}
	case f.Type == timestampType, f.sql.Class == catalog.Timestamp && f.dialect == barrier.MySQL:
		if t, isTime := f.timeOf(value); isTime && f.dialect == barrier.PostgreSQL {
			return t.Format(time.RFC3339Nano)
		} else if isTime {
			return strings.TrimSuffix(t.Format("2006-01-02 15:04:05.000000"), ".000000")
		}
	}
	return f.plain(value)
}

// timeOf drops the digits that the column does not keep.
func (f *field) timeOf(value string) (time.Time, bool) {
	t, isTime := parseTime(value)
	if f.sql.Class == catalog.Timestamp {
		t = t.Truncate(time.Second / time.Duration(powerOfTen(f.sql.Scale)))
	}
	return t.Truncate(time.Microsecond), isTime
}

// isSame reports whether two descriptive values differ only in what the SQL type does not keep.
func (f *field) isSame(a, b string) bool {
	switch {
	case a == b:
		return true
	case f.Type == jsonType, f.sql.Class == catalog.JSON:
		var x, y any
		return json.Unmarshal([]byte(a), &x) == nil && json.Unmarshal([]byte(b), &y) == nil && reflect.DeepEqual(x, y)
	case f.Type == timestampType, f.sql.Class == catalog.Timestamp:
		x, isTime := f.timeOf(a)
		y, isAlsoTime := f.timeOf(b)
		return isTime && isAlsoTime && x.Equal(y)
	case f.sql.Class == catalog.Float, f.sql.Class == catalog.Decimal && f.isSQLiteFloat():
		x, xErr := strconv.ParseFloat(a, 64)
		y, yErr := strconv.ParseFloat(b, 64)
		const singlePrecision = 1e-5
		isSingle := f.dialect != barrier.SQLite && !strings.HasPrefix(f.sql.Type, "double")
		return xErr == nil && yErr == nil && (x == y || isSingle && math.Abs(x-y) <= singlePrecision*math.Abs(x))
	}
	return f.sql.Padded && strings.TrimRight(a, " ") == strings.TrimRight(b, " ")
}

// fitError says why the SQL type cannot hold a descriptive value, or is nil.
func (f *field) fitError(value string) error {
	c, text, fits := f.sql, f.plain(value), true
	switch {
	case f.argument(value) == nil:
		if c.NotNull {
			return fmt.Errorf("%s needs a value, because its column is NOT NULL", f.name)
		}
	case c.Labels != nil:
		fits = slices.Contains(c.Labels, text)
	case c.Class == catalog.Text:
		fits = c.Size == 0 || utf8.RuneCountInString(text) <= c.Size
	case f.Type == numberType:
		fits = holdsNumber(c, text)
	case f.isMySQLTimestamp():
		t, isTime := parseTime(text)
		fits = isTime && t.Unix() > 0 && t.Unix() <= math.MaxInt32
	}
	if !fits {
		return fmt.Errorf("%s has the type %s, which cannot hold %.80q", f.name, c.Type, text)
	}
	return nil
}

// holdsNumber takes a number in its canonical spelling.
func holdsNumber(c *catalog.Column, text string) bool {
	const singleExponent = 37
	magnitude, isNegative := strings.CutPrefix(text, "-")
	whole, fraction, _ := strings.Cut(strings.TrimPrefix(magnitude, "0"), ".")
	switch {
	case isNegative && c.Unsigned:
		return false
	case c.Class == catalog.Integer:
		n, err := strconv.ParseInt(text, 10, 64)
		return err == nil && n >= c.Least && n <= c.Most
	case c.Size > 0 && c.Class != catalog.Timestamp:
		return len(whole) <= c.Size-c.Scale && len(fraction) <= c.Scale
	}
	return c.Class != catalog.Float || max(len(whole), len(fraction)) <= singleExponent
}
