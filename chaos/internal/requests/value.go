package requests

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"cel.dev/cel-go/cel"
	"github.com/google/uuid"

	"github.com/lockstep-tx/lockstep/chaos/internal/accounttable"
)

// The kinds of value that the file gives as a single word.
const (
	kindAccount = "account"
	kindSerial  = "serial"
	kindUUID    = "uuid"
	kindUUIDHex = "uuid_hex"
	kindNow     = "now"
)

const (
	maxScale   = 18
	valueForms = "account, serial, uuid, uuid_hex, now, {min: 1, max: 9}, {one_of: [a, b]}, {expr: a * b}, {in: 72h} or {from: REQUEST}"
)

// Value says how a placeholder of a request is generated.
type Value struct {
	Kind string `yaml:"-" json:"kind,omitempty"`
	// Min, Max and Expr are CEL expressions over the request's other values.
	Min   string   `yaml:"min" json:"min,omitempty"`
	Max   string   `yaml:"max" json:"max,omitempty"`
	Expr  string   `yaml:"expr" json:"expr,omitempty"`
	OneOf []string `yaml:"one_of" json:"one_of,omitempty"`
	// In is a duration, which is added to the current time.
	In string `yaml:"in" json:"in,omitempty"`
	// From names a request. The values of one of its commits become NAME.VALUE.
	From string `yaml:"from" json:"from,omitempty"`
	// Scale is the number of decimal places with which an integer is written.
	Scale Count `yaml:"scale" json:"scale,omitempty"`
}

// UnmarshalYAML reads a word or a mapping. This form of the method keeps the decoder's check for unknown keys.
func (v *Value) UnmarshalYAML(decode func(any) error) error {
	var parsed any
	if err := decode(&parsed); err != nil {
		return err
	}
	if _, isMapping := parsed.(map[string]any); !isMapping {
		v.Kind = fmt.Sprint(parsed) // compile refuses anything but the known words.
		return nil
	}
	type keys Value
	return decode((*keys)(v))
}

// datum is a generated value.
type datum struct {
	text string
	// number is set for an integer. It is in minor units, whatever the scale of text is.
	number int64
	// isID means that it identifies a row.
	isID bool
}

// scope has the type of each value that a request knows.
type scope map[string]*cel.Type

func (s scope) String() string { return strings.Join(slices.Sorted(maps.Keys(s)), ", ") }

// drawing is the state in which one request's values are generated.
type drawing struct {
	*Generator
	random *rand.Rand
	values map[string]datum
}

// source generates a value.
type source struct {
	of   *cel.Type
	draw func(drawing) (datum, error)
}

// errEmptyRange means that a request does not apply to the values that were drawn.
var errEmptyRange = errors.New("the range is empty")

func (v *Value) checkForm() error {
	forms := 0
	for _, isSet := range []bool{v.Kind != "", v.Min+v.Max != "", v.Expr != "", len(v.OneOf) > 0, v.In != "", v.From != ""} {
		if isSet {
			forms++
		}
	}
	canBeInteger := v.Min+v.Max+v.Expr != "" || len(v.OneOf) > 0
	switch {
	case forms != 1:
		return errors.New("it must have exactly one of these forms: " + valueForms)
	case (v.Min == "") != (v.Max == ""):
		return errors.New("a range requires both min and max")
	case v.Scale < 0 || v.Scale > maxScale:
		return fmt.Errorf("scale is %d, but must be between 0 and %d", v.Scale, maxScale)
	case v.Scale != 0 && !canBeInteger:
		return errors.New("scale applies only to a range, expr or one_of")
	}
	return nil
}

// compile handles every form but From.
func (v *Value) compile(known scope) (s source, err error) {
	switch {
	case v.Min != "":
		s, err = v.compileRange(known)
	case v.Expr != "":
		s, err = v.compileExpr(known)
	case len(v.OneOf) > 0:
		s = v.compileChoice()
	case v.In != "":
		s, err = compileTime(v.In)
	default:
		s, err = compileKind(v.Kind)
	}
	if err == nil && v.Scale != 0 && s.of != cel.IntType {
		err = errors.New("scale requires integers, which count minor units")
	}
	return s, err
}

func (v *Value) integer(n int64) datum {
	return datum{text: accounttable.Decimal(n, int(v.Scale)), number: n}
}

func (v *Value) compileRange(known scope) (source, error) {
	var bounds [2]expression
	for i, text := range []string{v.Min, v.Max} {
		var err error
		if bounds[i], err = compileExpression(text, known); err != nil {
			return source{}, err
		}
		if bounds[i].of != cel.IntType {
			return source{}, fmt.Errorf("%s is not an integer", text)
		}
	}
	return source{cel.IntType, func(d drawing) (datum, error) {
		low, lowErr := bounds[0].evaluate(d.values)
		high, highErr := bounds[1].evaluate(d.values)
		if err := errors.Join(lowErr, highErr); err != nil {
			return datum{}, err
		}
		if low.number > high.number {
			return datum{}, fmt.Errorf("%w: min is %d and max is %d", errEmptyRange, low.number, high.number)
		}
		offset := d.random.Uint64()
		if count := uint64(high.number-low.number) + 1; count != 0 { // It wraps to 0 for the range of all integers.
			offset = d.random.Uint64N(count)
		}
		return v.integer(low.number + int64(offset)), nil
	}}, nil
}

func (v *Value) compileExpr(known scope) (source, error) {
	e, err := compileExpression(v.Expr, known)
	return source{e.of, func(d drawing) (datum, error) {
		result, err := e.evaluate(d.values)
		if e.of == cel.IntType {
			result = v.integer(result.number)
		}
		return result, err
	}}, err
}

// compileChoice treats the alternatives as integers if all of them are.
func (v *Value) compileChoice() source {
	var texts, integers []datum
	for _, text := range v.OneOf {
		texts = append(texts, datum{text: text})
		if n, err := strconv.ParseInt(text, 10, 64); err == nil && strconv.FormatInt(n, 10) == text {
			integers = append(integers, v.integer(n))
		}
	}
	of, choices := cel.StringType, texts
	if len(integers) == len(texts) {
		of, choices = cel.IntType, integers
	}
	return source{of, func(d drawing) (datum, error) { return choices[d.random.IntN(len(choices))], nil }}
}

func compileTime(in string) (source, error) {
	offset, err := time.ParseDuration(in)
	if err != nil {
		return source{}, fmt.Errorf("in: %q is not a duration such as 90s or 72h", in)
	}
	return source{cel.StringType, func(drawing) (datum, error) {
		return datum{text: time.Now().Add(offset).UTC().Format(time.RFC3339)}, nil
	}}, nil
}

func compileKind(kind string) (source, error) {
	switch kind {
	case kindAccount:
		return source{cel.StringType, drawing.account}, nil
	case kindNow:
		return compileTime("0s")
	case kindSerial:
		return source{cel.IntType, func(d drawing) (datum, error) { return d.nextSerial(), nil }}, nil
	case kindUUID, kindUUIDHex:
		return source{cel.StringType, func(d drawing) (datum, error) {
			id := uuid.NewSHA1(uuid.NameSpaceOID, []byte(d.nextSerial().text)).String()
			if kind == kindUUIDHex {
				id = strings.ReplaceAll(id, "-", "")
			}
			return datum{text: id, isID: true}, nil
		}}, nil
	}
	return source{}, fmt.Errorf("%q is none of these forms: %s", kind, valueForms)
}

func (d drawing) nextSerial() datum {
	n := d.serial
	d.serial++
	return datum{text: strconv.FormatInt(n, 10), number: n, isID: true}
}

// account returns one that the request does not have yet.
func (d drawing) account() (datum, error) {
	free := slices.Clone(d.accounts)
	for _, value := range d.values {
		free = slices.DeleteFunc(free, func(id string) bool { return value.isID && value.text == id })
	}
	if len(free) == 0 {
		return datum{}, fmt.Errorf("a request can use at most %d accounts", len(d.accounts))
	}
	return datum{text: free[d.random.IntN(len(free))], isID: true}, nil
}
