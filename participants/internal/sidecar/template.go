package sidecar

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"cel.dev/cel-go/cel"
	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/common/types/ref"
	"cel.dev/cel-go/common/types/traits"
)

// This file makes plans from the CEL expressions in the file.

// maxCost stops an expression that loops over a large payload.
const maxCost = 100_000

// template is a plan whose values are expressions over the variable payload. An empty one leaves the plan to the application.
type template struct {
	Amount   string                       `yaml:"amount"`
	Currency string                       `yaml:"currency"`
	Try      map[string]string            `yaml:"try"`
	Confirm  map[string]string            `yaml:"confirm"`
	Replace  map[string]map[string]string `yaml:"replace"`
	Require  map[string]string            `yaml:"require"`
	Append   map[string]map[string]string `yaml:"append"`
	Refuse   string                       `yaml:"refuse"`
	// Rows has the changes in a file with tables.
	Rows []*rowTemplate `yaml:"rows"`
	// Payload lists the fields that a payload may have besides the account's. Without it, any are accepted.
	Payload []string `yaml:"payload"`
	// Sample is the payload with which table check tries the branch. Without it, the check invents one.
	Sample map[string]any `yaml:"sample"`

	expressions []expression
	// fieldsRead has the payload's top-level fields that the expressions name.
	fieldsRead []string
}

// expression gives the value at a path of the plan.
type expression struct {
	path    []string
	key     string
	program cel.Program
}

func (t *template) isEmpty() bool {
	return t == nil || t.Refuse == "" && t.Rows == nil && !t.changesRow()
}

func (t *template) changesRow() bool { return t.Amount+t.Currency != "" || t.changesValues() }

func (t *template) changesValues() bool {
	return len(t.Try)+len(t.Confirm)+len(t.Replace)+len(t.Require)+len(t.Append) > 0
}

func newEnv(options ...cel.EnvOption) (*cel.Env, error) {
	return cel.NewEnv(append([]cel.EnvOption{cel.Variable("payload", cel.MapType(cel.StringType, cel.DynType)), decimalFunction}, options...)...)
}

// checkPayload refuses a field that the file does not list, because it is probably a misspelled one.
func (t *template) checkPayload(payload map[string]any, accountField string) error {
	if t == nil || t.Payload == nil {
		return nil
	}
	known := t.Payload
	if accountField != "" {
		known = append([]string{accountField}, known...)
	}
	for _, name := range slices.Sorted(maps.Keys(payload)) {
		if !slices.Contains(known, name) {
			return fmt.Errorf("unknown field %.80q; the fields are %q", name, known)
		}
	}
	return nil
}

// compile also checks the names of the columns, which do not depend on a payload.
func (t *template) compile(c *Config, key string, options ...cel.EnvOption) error {
	env, err := newEnv(options...)
	if err != nil {
		return err
	}
	var errs []error
	check := func(err error) {
		if err != nil {
			errs = append(errs, fmt.Errorf("%s.%w", key, err))
		}
	}
	listed := func(_ *column, err error) { check(err) }
	add := func(source string, path ...string) { check(t.add(env, source, path)) }
	for _, single := range [][2]string{{"refuse", t.Refuse}, {"amount", t.Amount}, {"currency", t.Currency}} {
		if single[1] != "" {
			add(single[1], single[0])
		}
	}
	for section, deltas := range map[string]map[string]string{"try": t.Try, "confirm": t.Confirm} {
		for name, source := range deltas {
			listed(c.counter(section, name))
			add(source, section, name)
		}
	}
	for name, source := range t.Require {
		listed(c.descriptive("require", name))
		add(source, "require", name)
	}
	for name, sources := range t.Replace {
		listed(c.replaceable("replace", name))
		check(checkKeys("replace."+name, sources, []string{"from", "to"}))
		for side, source := range sources {
			add(source, "replace", name, side)
		}
	}
	for table, sources := range t.Append {
		if _, isListed := c.History[table]; !isListed {
			check(fmt.Errorf("append.%s: the file lists no such table under history", table))
			continue
		}
		check(checkKeys("append."+table, sources, slices.Sorted(maps.Keys(c.History[table]))))
		for name, source := range sources {
			add(source, "append", table, name)
		}
	}
	return errors.Join(errs...)
}

func checkKeys(key string, given map[string]string, want []string) error {
	if !slices.Equal(slices.Sorted(maps.Keys(given)), want) {
		return fmt.Errorf("%s: exactly the keys %q are required", key, want)
	}
	return nil
}

func (t *template) add(env *cel.Env, source string, path []string) error {
	e := expression{path: path, key: path[0]}
	for _, name := range path[1:] {
		e.key += "." + name
	}
	ast, issues := env.Compile(source)
	if err := issues.Err(); err != nil {
		return fmt.Errorf(`%s: it is a CEL expression, in which a text needs its own quotes, as in "'sold'": %w`, e.key, err)
	}
	var err error
	if e.program, err = env.Program(ast, cel.CostLimit(maxCost)); err != nil {
		return fmt.Errorf("%s: %w", e.key, err)
	}
	t.expressions = append(t.expressions, e)
	t.fieldsRead = append(t.fieldsRead, payloadFieldsOf(ast)...)
	return nil
}

// evaluate returns a plan as an application would write it. A refusal comes first, so it can guard the other expressions.
func (t *template) evaluate(payload map[string]any) (map[string]any, error) {
	if t.Rows != nil {
		return t.evaluateRows(payload, time.Now())
	}
	return t.evaluateWith(map[string]any{"payload": payload})
}

func (t *template) evaluateWith(variables map[string]any) (map[string]any, error) {
	result := map[string]any{}
	for _, e := range t.expressions {
		value, _, err := e.program.Eval(variables)
		if err != nil && strings.Contains(err.Error(), "no such overload") {
			return nil, fmt.Errorf("%s: %w; a field has another type than the expression needs, and a decimal amount needs decimal(payload.FIELD)", e.key, err)
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", e.key, err)
		}
		e.store(result, value)
		if reason, _ := result["refuse"].(string); reason != "" {
			break
		}
	}
	return result, nil
}

// store puts the expression's value at its path in a plan.
func (e expression) store(written map[string]any, value ref.Val) {
	parent := written
	for _, name := range e.path[:len(e.path)-1] {
		child, exists := parent[name].(map[string]any)
		if !exists {
			child = map[string]any{}
			parent[name] = child
		}
		parent = child
	}
	parent[e.path[len(e.path)-1]] = nativeOf(value)
}

// nativeOf returns a value as JSON would decode it.
func nativeOf(value ref.Val) any {
	switch value := value.(type) {
	case types.Null:
		return nil
	case types.Timestamp:
		return value.Format(time.RFC3339Nano)
	case traits.Mapper:
		object := map[string]any{}
		for names := value.Iterator(); names.HasNext() == types.True; {
			name := names.Next()
			object[fmt.Sprint(name.Value())] = nativeOf(value.Get(name))
		}
		return object
	case traits.Lister:
		list := []any{}
		for elements := value.Iterator(); elements.HasNext() == types.True; {
			list = append(list, nativeOf(elements.Next()))
		}
		return list
	}
	return value.Value()
}
