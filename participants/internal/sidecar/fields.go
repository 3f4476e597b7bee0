package sidecar

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/big"
	"slices"
	"strconv"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/internal/jsonbody"
)

// This file converts between the JSON that applications write and the typed values that are stored.

// fields are the values of some columns. The two maps keep integers exact, and let the SDK copy a value without decoding it.
type fields struct {
	Numbers map[string]int64  `json:"numbers,omitempty"`
	Texts   map[string]string `json:"texts,omitempty"`
}

func (f fields) names() []string {
	return slices.Concat(slices.Sorted(maps.Keys(f.Numbers)), slices.Sorted(maps.Keys(f.Texts)))
}

// decodeObject reads a JSON object. Its whole numbers become int64, also if they are written as 5.0, and the others float64.
func decodeObject(text []byte) (map[string]any, error) {
	var object map[string]any
	decoder := jsonbody.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	if err := decoder.Decode(&object); err != nil || object == nil {
		return nil, errors.Join(errors.New("it must be one JSON object"), err)
	}
	withNumbers(object)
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
// A null counts as absent, so a plan is searched for nulls first.
type reader struct{ errs []error }

// rejectNulls reports every null in a value. JavaScript encodes NaN so, and a missing field often leads to one.
func (r *reader) rejectNulls(key string, value any) {
	if value == nil {
		r.errs = append(r.errs, fmt.Errorf("%.200s: it is null; give it a value, or leave it out", key))
	}
	object, _ := value.(map[string]any)
	for _, name := range slices.Sorted(maps.Keys(object)) {
		r.rejectNulls(key+"."+name, object[name])
	}
}

func (r *reader) err() error { return errors.Join(r.errs...) }

func as[T any](r *reader, key string, value any, want string) T {
	typed, ok := value.(T)
	if !ok && value != nil {
		if text, isText := value.(string); isText {
			value = strconv.Quote(text)
		}
		r.errs = append(r.errs, fmt.Errorf("%s: %.80v must be %s", key, value, want))
	}
	return typed
}

func (r *reader) integer(key string, value any) int64 { return as[int64](r, key, value, "an integer") }
func (r *reader) text(key string, value any) string   { return as[string](r, key, value, "a string") }

// each converts the members of an object.
func each[T any](r *reader, key string, value any, convert func(key string, member any) T) (all map[string]T) {
	object := as[map[string]any](r, key, value, "an object")
	for _, name := range slices.Sorted(maps.Keys(object)) {
		if object[name] != nil {
			put(&all, name, convert(key+"."+name, object[name]))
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

func (r *reader) fields(key string, value any) (f fields) {
	for name, member := range each(r, key, value, func(_ string, member any) any { return member }) {
		if text, isText := member.(string); isText {
			put(&f.Texts, name, text)
		} else {
			put(&f.Numbers, name, as[int64](r, key+"."+name, member, "an integer or a string"))
		}
	}
	return f
}

func (r *reader) replacement(key string, value any) replacement {
	object := r.object(key, value, "from", "to")
	if object["from"] == nil || object["to"] == nil {
		r.errs = append(r.errs, fmt.Errorf(`%s: from and to are required; use "" for an empty column`, key))
	}
	return replacement{From: r.text(key+".from", object["from"]), To: r.text(key+".to", object["to"])}
}

// planOf reads a plan as an application writes it.
func (c *Config) planOf(object map[string]any) (plan, error) {
	var r reader
	for _, name := range slices.Sorted(maps.Keys(object)) {
		if mayBeNull := name == "refuse" || c.AllowNullFields; object[name] != nil || !mayBeNull { // A null refusal is none.
			r.rejectNulls(name, object[name])
		}
	}
	r.object("plan", object, "account", "amount", "debit", "currency", "try", "confirm", "replace", "require", "append", "refuse", "version")
	p := plan{
		Account:  r.text("account", object["account"]),
		Amount:   r.integer("amount", object["amount"]),
		Debit:    as[bool](&r, "debit", object["debit"], "true or false"),
		Currency: r.text("currency", object["currency"]),
		Try:      each(&r, "try", object["try"], r.integer),
		Confirm:  each(&r, "confirm", object["confirm"], r.integer),
		Replace:  each(&r, "replace", object["replace"], r.replacement),
		Require:  each(&r, "require", object["require"], r.text),
		Append:   each(&r, "append", object["append"], r.fields),
		Refuse:   r.text("refuse", object["refuse"]),
		version:  r.text("version", object["version"]),
	}
	return p, r.err()
}
