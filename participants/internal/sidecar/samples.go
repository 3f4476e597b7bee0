package sidecar

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"cel.dev/cel-go/cel"
	celast "cel.dev/cel-go/common/ast"

	"github.com/lockstep-tx/lockstep/participants/internal/catalog"
)

// This file invents the payloads and plans with which table check tries the branches. All of its functions are pure.

const (
	sampleTime = "2030-01-31T12:00:00Z"
	sampleDate = "2030-01-31"
	sampleUUID = "10c857e9-0000-4000-8000-000000000001"
)

// sampleValues are tried in this order. A negative amount is therefore used only if the branch refuses a positive one.
var sampleValues = []any{int64(1), "1", true, false, sampleTime, sampleDate, sampleUUID, int64(100), int64(-1)}

func payloadFieldsOf(compiled *cel.Ast) (names []string) {
	celast.PreOrderVisit(compiled.NativeRep().Expr(), celast.NewExprVisitor(func(e celast.Expr) {
		if e.Kind() == celast.SelectKind && e.AsSelect().Operand().AsIdent() == "payload" {
			names = append(names, e.AsSelect().FieldName())
		}
	}))
	return names
}

// samplePayload returns the branch's sample, or the invented payload that fits its expressions best.
func (c *Config) samplePayload(t *template, account string) (map[string]any, error) {
	if t.Sample != nil {
		encoded, err := json.Marshal(t.Sample)
		if err != nil {
			return nil, fmt.Errorf("sample: %w", err)
		}
		payload, err := decodeObject(encoded)
		put(&payload, c.AccountField, any(account))
		return payload, err
	}
	payload := map[string]any{}
	for _, name := range t.fieldsRead {
		payload[name] = sampleValues[0]
	}
	delete(payload, c.AccountField)
	names := slices.Sorted(maps.Keys(payload))
	payload[c.AccountField] = account
	for _, name := range slices.Concat(names, names) { // The second round serves expressions with several fields.
		misfitsWith := func(value any) int {
			payload[name] = value
			return c.misfits(t, payload)
		}
		payload[name] = slices.MinFunc(sampleValues, func(a, b any) int { return misfitsWith(a) - misfitsWith(b) })
	}
	return payload, nil
}

// misfits rates how far a payload is from giving a plan with values of the right types. It does not judge the bounds.
func (c *Config) misfits(t *template, payload map[string]any) (count int) {
	const failedExpression, wrongValue, refusal = 100, 2, 1
	written := map[string]any{}
	for _, e := range t.expressions {
		if value, _, err := e.program.Eval(map[string]any{"payload": payload}); err != nil {
			count += failedExpression
		} else {
			e.store(written, value)
		}
	}
	p, err := c.planOf(written)
	for _, err := range []error{err, c.checkAppend(p.Append)} {
		if err != nil {
			count += wrongValue * (1 + strings.Count(err.Error(), "\n"))
		}
	}
	if _, isText := written["currency"].(string); p.Refuse != "" || t.Currency != "" && !isText {
		count += refusal
	}
	return count
}

// anyPlan stands for the plans of a branch without a sample. It adds to each counter, and appends to each history table, that the
// branch may write.
func (l *layout) anyPlan(t *template, account string) plan {
	p := plan{Account: account}
	for _, f := range l.fields {
		if isChanged := t.isEmpty() || t.Try[f.name]+t.Confirm[f.name] != ""; isChanged && f.isCounter() && f.fixedBy == "" && f.key != lockKey {
			put(&p.Confirm, f.key, 1)
		}
	}
	for name, h := range l.history {
		if !t.isEmpty() && t.Append[name] == nil {
			continue
		}
		var row fields
		for own, kind := range l.History[name] {
			if kind == integerType {
				put(&row.Numbers, own, 1)
			} else {
				put(&row.Texts, own, h.fields[own].sampleValue())
			}
		}
		put(&p.Append, name, row)
	}
	return p
}

// sampleValue returns a descriptive value that the column's type can hold.
func (f *field) sampleValue() string {
	candidates := slices.Concat(f.sql.Labels, []string{"1", sampleTime, sampleDate, sampleUUID})
	if f.sql.Class == catalog.UUID {
		candidates = []string{sampleUUID}
	}
	for _, text := range candidates {
		if value, isValid := f.canonical(text); isValid && f.fitError(value) == nil {
			return value
		}
	}
	return ""
}
