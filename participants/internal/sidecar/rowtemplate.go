package sidecar

import (
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"time"
	"uuid"

	"cel.dev/cel-go/cel"
	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/common/types/ref"
)

// This file makes the plans of a file with tables from its expressions.

// maxRows is what a coordinator stores in one transaction.
const maxRows = 500

// rowTemplate is an entry of a branch's key rows.
type rowTemplate struct {
	Table string `yaml:"table"`
	// Each gives a list. The entry is repeated for each element, which is the variable item.
	Each   string            `yaml:"each"`
	ID     string            `yaml:"id"`
	Insert map[string]string `yaml:"insert"`
	// Set replaces values, whatever they are now.
	Set     map[string]string `yaml:"set"`
	Delete  bool              `yaml:"delete"`
	Changes template          `yaml:",inline"`

	list template
	// number is the entry's place in the file.
	number int
}

// varyingName matches what can give a repeat of the request another row.
var varyingName = regexp.MustCompile(`(^|[^.\w])(new_id|new_integer_id|now)\b`)

func (r *rowTemplate) isVarying() bool { return varyingName.MatchString(r.ID + " " + r.Each) }

var errNoFixedRow = errors.New("rows: the payload must name at least one row, so that a repeat after a failover meets the first attempt; " +
	"let the client choose an id instead of new_id()")

// rowFunctions differ at each call. The plan stores their results.
var rowFunctions = []cel.EnvOption{
	cel.Variable("now", cel.TimestampType),
	cel.Function("new_id", cel.Overload("new_id", nil, cel.StringType, cel.FunctionBinding(func(...ref.Val) ref.Val { return types.String(uuid.New().String()) }))),
	cel.Function("new_integer_id", cel.Overload("new_integer_id", nil, cel.IntType, cel.FunctionBinding(func(...ref.Val) ref.Val { return types.Int(newIntegerID()) }))),
}

// newIntegerID is above the ids of any sequence, and exact in every JSON library.
func newIntegerID() int64 {
	const least = 1 << 52
	var random [8]byte
	_, _ = rand.Read(random[:]) // It never fails.
	return least + int64(binary.BigEndian.Uint64(random[:])%least)
}

// compileRows takes a branch of a file with tables.
func (t *template) compileRows(c *Config, key string) error {
	own := template{Refuse: t.Refuse}
	if len(t.Rows) == 0 || t.changesRow() {
		return fmt.Errorf("%s: in a file with tables, list the changes under rows, each with its table and id", key)
	}
	errs := []error{own.compile(c, key, rowFunctions...)}
	t.expressions = own.expressions
	for i, row := range t.Rows {
		errs = append(errs, row.compile(c, fmt.Sprintf("%s.rows[%d]", key, i)))
	}
	if err := errors.Join(errs...); err != nil {
		return err
	}
	for i, row := range t.Rows {
		row.number = i
	}
	isFixed := func(r *rowTemplate) bool { return !r.isVarying() }
	t.Rows = slices.Concat(slices.DeleteFunc(slices.Clone(t.Rows), (*rowTemplate).isVarying), slices.DeleteFunc(slices.Clone(t.Rows), isFixed))
	if t.Rows[0].isVarying() {
		return fmt.Errorf("%s.%w", key, errNoFixedRow)
	}
	return nil
}

func (r *rowTemplate) compile(c *Config, key string) error {
	if r == nil || c.member(r.Table) == nil {
		return fmt.Errorf("%s.table: name a table of the file", key)
	}
	m, changes := c.member(r.Table), &r.Changes
	switch {
	case r.ID == "":
		return fmt.Errorf("%s.id: give an expression for the row's id, such as payload.id or new_id()", key)
	case changes.Rows != nil || changes.Payload != nil || changes.Sample != nil:
		return fmt.Errorf("%s: rows, payload and sample belong to the branch", key)
	case r.Insert != nil && (r.Delete || r.Set != nil || changes.changesValues()), r.Delete && len(r.Set)+len(changes.Replace) > 0:
		return fmt.Errorf("%s: an insert has no other change, and a delete replaces no value", key)
	}
	options := rowFunctions
	var errs []error
	if r.Each != "" {
		errs = append(errs, r.list.compileAll(key, options, map[string]string{"each": r.Each}))
		options = append([]cel.EnvOption{cel.Variable("item", cel.DynType)}, options...)
	}
	errs = append(errs, changes.compile(m, key, options...), changes.compileAll(key, options, map[string]string{"id": r.ID}))
	for name := range r.Insert {
		if m.byName[name] == nil {
			errs = append(errs, fmt.Errorf("%s.insert.%.80s: the file lists no such column; the columns of the id get their values from id", key, name))
		}
	}
	for name := range r.Set {
		if _, err := m.replaceable("set", name); err != nil {
			errs = append(errs, fmt.Errorf("%s.%w", key, err))
		}
	}
	return errors.Join(append(errs, changes.compileAll(key, options, r.Insert, "insert"), changes.compileAll(key, options, r.Set, "set"))...)
}

// compileAll adds the expressions of a section, by their names.
func (t *template) compileAll(key string, options []cel.EnvOption, sources map[string]string, section ...string) (failures error) {
	env, err := newEnv(options...)
	if err != nil {
		return err
	}
	for name, source := range sources {
		if err := t.add(env, source, append(section[:len(section):len(section)], name)); err != nil {
			failures = errors.Join(failures, fmt.Errorf("%s.%w", key, err))
		}
	}
	return failures
}

// evaluateRows returns a plan as an application would write it.
func (t *template) evaluateRows(payload map[string]any, now time.Time) (map[string]any, error) {
	variables := map[string]any{"payload": payload, "now": now.UTC().Truncate(time.Microsecond)}
	written, err := t.evaluateWith(variables)
	if reason, _ := written["refuse"].(string); err != nil || reason != "" {
		return written, err
	}
	var rows []any
	for _, row := range t.Rows {
		if len(rows) == 0 && row.isVarying() {
			return nil, errNoFixedRow
		}
		if rows, err = row.appendTo(rows, maps.Clone(variables)); err != nil {
			return nil, fmt.Errorf("rows[%d].%w", row.number, err)
		}
	}
	written["rows"] = rows
	return written, nil
}

func (r *rowTemplate) appendTo(rows []any, variables map[string]any) ([]any, error) {
	items := []any{nil}
	if r.Each != "" {
		found, err := r.list.evaluateWith(variables)
		if err != nil {
			return nil, err
		}
		var isList bool
		if items, isList = found["each"].([]any); !isList || len(rows)+len(items) > maxRows {
			return nil, fmt.Errorf("each: it must give a list, and a plan has at most %d rows", maxRows)
		}
	}
	for _, variables["item"] = range items {
		row, err := r.Changes.evaluateWith(variables)
		if err != nil {
			return nil, err
		}
		row["table"] = r.Table
		if r.Insert != nil && row["insert"] == nil {
			row["insert"] = map[string]any{}
		}
		if r.Delete {
			row["delete"] = true
		}
		rows = append(rows, row)
	}
	return rows, nil
}
