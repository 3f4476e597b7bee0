package sidecar

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/big"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/internal/jsonbody"
)

// This file converts between the JSON that applications write and the typed values that are stored.

// fields are the values of a history row. The two maps keep integers exact, and let the SDK copy a value without decoding it.
type fields struct {
	Numbers map[string]int64  `json:"numbers,omitempty"`
	Texts   map[string]string `json:"texts,omitempty"`
}

func (f fields) names() []string {
	return slices.Concat(slices.Sorted(maps.Keys(f.Numbers)), slices.Sorted(maps.Keys(f.Texts)))
}

// decodeObject reads a JSON object. Its whole numbers become int64, also if they are written as 5.0, and the others float64.
func decodeObject(text []byte) (map[string]any, error) {
	object, err := decodeExact(text)
	withNumbers(object)
	return object, err
}

// decodeExact leaves numbers as json.Number.
func decodeExact(text []byte) (map[string]any, error) {
	var object map[string]any
	decoder := jsonbody.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	if err := decoder.Decode(&object); err != nil || object == nil {
		return nil, errors.Join(errors.New("it must be one JSON object"), err)
	}
	return object, nil
}

func withNumbers(value any) any {
	switch value := value.(type) {
	case map[string]any:
		for name, member := range value {
			value[name] = withNumbers(member)
		}
	case []any:
		for i, element := range value {
			value[i] = withNumbers(element)
		}
	case json.Number:
		return numberOf(value)
	}
	return value
}

// numberOf leaves a number that no type can hold as it is, so that its use fails.
func numberOf(number json.Number) any {
	if n, err := number.Int64(); err == nil {
		return n
	}
	const maxDigits = 40
	approximate, err := number.Float64()
	if err != nil || len(number) > maxDigits {
		return number
	}
	if approximate >= -maxDelta && approximate <= maxDelta && approximate != 0 || !strings.ContainsAny(string(number), "eE") {
		if exact, ok := new(big.Rat).SetString(string(number)); ok && exact.IsInt() && exact.Num().IsInt64() {
			return exact.Num().Int64()
		}
	}
	return approximate
}

// reader takes typed values out of decoded JSON. It collects an error that names the field for each one that is wrong.
type reader struct{ errs []error }

func (r *reader) fail(err error) {
	if err != nil {
		r.errs = append(r.errs, err)
	}
}

func (r *reader) err() error { return errors.Join(r.errs...) }

// rejectNull reports whether a value is null. JavaScript encodes NaN so, and a missing field often leads to one.
func (r *reader) rejectNull(key string, value any) bool {
	if value == nil {
		r.fail(fmt.Errorf("%.200s: it is null; give it a value, or leave it out", key))
	}
	return value == nil
}

func describeValue(value any) string {
	if text, isText := value.(string); isText {
		return fmt.Sprintf("%.80q", text)
	}
	return fmt.Sprintf("%.80s", fmt.Sprint(value))
}

func (r *reader) mustBe(key string, value any, want string) {
	r.fail(fmt.Errorf("%s: %s must be %s", key, describeValue(value), want))
}

// as takes a null as absent.
func as[T any](r *reader, key string, value any, want string) T {
	typed, ok := value.(T)
	if !ok && value != nil {
		r.mustBe(key, value, want)
	}
	return typed
}

func (r *reader) text(key string, value any) string { return as[string](r, key, value, "a string") }

var anyInteger = &column{Type: integerType}

// units reads a counter's value or change.
func (r *reader) units(col *column, key string, value any) int64 {
	if r.rejectNull(key, value) {
		return 0
	}
	var n int64
	var isExact bool
	if col.Type == decimalType {
		n, isExact = unitsOf(decimalOf(value), col.scale())
	} else {
		n, isExact = withNumbers(value).(int64)
	}
	switch {
	case !isExact:
		r.mustBe(key, value, col.expectation())
	case n < -maxDelta || n > maxDelta:
		r.fail(fmt.Errorf("%s: %s is beyond the limit of %s", key, col.format(n), col.format(maxDelta)))
	default:
		return n
	}
	return 0
}

// value reads a descriptive value.
func (r *reader) value(col *column, key string, given any) string {
	value, isValid := col.valueOf(given)
	if !isValid {
		r.mustBe(key, given, col.expectation())
	}
	r.fail(checkText(key, value, maxValueBytes))
	return value
}

// plannedValue admits a null only for a column that tells it from other values.
func (r *reader) plannedValue(col *column, key string, given any) string {
	if col.isPlainText() && r.rejectNull(key, given) {
		return ""
	}
	return r.value(col, key, given)
}

// byColumn converts an object whose members name columns. The result has their keys.
func byColumn[T any](r *reader, section string, value any, find func(section, name string) (*column, error), convert func(col *column, key string, member any) T) (all map[string]T) {
	object := as[map[string]any](r, section, value, "an object")
	for _, name := range slices.Sorted(maps.Keys(object)) {
		col, err := find(section, name)
		r.fail(err)
		if err == nil {
			put(&all, col.key, convert(col, section+"."+name, object[name]))
		}
	}
	return all
}

func put[T any](m *map[string]T, name string, value T) {
	if *m == nil {
		*m = map[string]T{}
	}
	(*m)[name] = value
}

// object returns an object that has only some members.
func (r *reader) object(key string, value any, known ...string) map[string]any {
	object := as[map[string]any](r, key, value, "an object")
	for _, name := range slices.Sorted(maps.Keys(object)) {
		if !slices.Contains(known, name) {
			r.errs = append(r.errs, fmt.Errorf("%s: unknown field %.80q; the fields are %s", key, name, strings.Join(known, ", ")))
		}
	}
	return object
}

// historyRow takes the types of a history table's columns.
func (r *reader) historyRow(types map[string]string, section string, value any) (f fields) {
	r.rejectNull(section, value)
	for name, member := range as[map[string]any](r, section, value, "an object") {
		key := section + "." + name
		switch text, isText := member.(string); {
		case r.rejectNull(key, member):
		case types[name] == decimalType:
			put(&f.Texts, name, r.value(&column{Type: numberType}, key, member))
		case types[name] == timestampType:
			put(&f.Texts, name, r.value(&column{Type: timestampType}, key, member))
		case isText:
			put(&f.Texts, name, text)
		default:
			put(&f.Numbers, name, r.units(anyInteger, key, member))
		}
	}
	return f
}

func (r *reader) replacement(col *column, key string, value any) replacement {
	object := r.object(key, value, "from", "to")
	from, hasFrom := object["from"]
	to, hasTo := object["to"]
	if r.rejectNull(key, value) || !hasFrom || !hasTo {
		r.fail(fmt.Errorf(`%s: from and to are required; use "" for an empty text`, key))
		return replacement{}
	}
	return replacement{From: r.plannedValue(col, key+".from", from), To: r.plannedValue(col, key+".to", to)}
}

// planOf reads a plan as an application writes it.
func (c *Config) planOf(object map[string]any) (plan, error) {
	var r reader
	for _, name := range slices.Sorted(maps.Keys(object)) {
		if mayBeNull := name == "refuse" || c.AllowNullFields; !mayBeNull { // A null refusal is none.
			r.rejectNull(name, object[name])
		}
	}
	r.object("plan", object, "account", "amount", "debit", "currency", "try", "confirm", "replace", "require", "append", "refuse", "version")
	p := plan{
		Account:  r.text("account", object["account"]),
		Debit:    as[bool](&r, "debit", object["debit"], "true or false"),
		Currency: r.text("currency", object["currency"]),
		Try:      byColumn(&r, "try", object["try"], c.counter, r.units),
		Confirm:  byColumn(&r, "confirm", object["confirm"], c.counter, r.units),
		Replace:  byColumn(&r, "replace", object["replace"], c.replaceable, r.replacement),
		Require:  byColumn(&r, "require", object["require"], c.descriptive, r.plannedValue),
		Refuse:   r.text("refuse", object["refuse"]),
		version:  r.text("version", object["version"]),
	}
	for table, row := range as[map[string]any](&r, "append", object["append"], "an object") {
		put(&p.Append, table, r.historyRow(c.History[table], "append."+table, row))
	}
	if object["amount"] != nil {
		p.Amount = r.units(c.unitOf(p), "amount", object["amount"])
	}
	return p, r.err()
}

// unitOf returns the finest of the counters that a plan changes.
func (c *Config) unitOf(p plan) *column {
	finest := anyInteger
	for _, col := range c.columns {
		if p.addsTo(col) && col.Type == decimalType && col.scale() >= finest.scale() {
			finest = col
		}
	}
	return finest
}
