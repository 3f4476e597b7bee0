package requests

import (
	"cmp"
	"fmt"
	"strings"

	"cel.dev/cel-go/cel"
)

// expressionCostLimit is far above the cost of any arithmetic on a request's values.
const expressionCostLimit = 100_000

// expression is a CEL expression over a request's values. Its result is an integer or a text.
type expression struct {
	text    string
	of      *cel.Type
	uses    scope
	program cel.Program
}

func compileExpression(text string, known scope) (expression, error) {
	e := expression{text: text, uses: scope{}}
	var variables []cel.EnvOption
	for name, of := range known {
		if strings.Contains(text, name) { // An unused value may have a name that CEL reserves, such as type.
			e.uses[name] = of
			variables = append(variables, cel.Variable(name, of))
		}
	}
	env, err := cel.NewEnv(variables...)
	if err != nil {
		return e, fmt.Errorf("%s: %w", text, err)
	}
	ast, issues := env.Compile(text)
	if issues.Err() != nil {
		return e, fmt.Errorf("%s: %s; it can use these values: %s", text, issues.Errors()[0].Message, cmp.Or(known.String(), "none"))
	}
	switch result := ast.OutputType(); {
	case result.IsExactType(cel.IntType):
		e.of = cel.IntType
	case result.IsExactType(cel.StringType):
		e.of = cel.StringType
	default:
		return e, fmt.Errorf("%s is a %s, but must be an integer or a text; for decimals, count minor units and set scale", text, result)
	}
	if e.program, err = env.Program(ast, cel.CostLimit(expressionCostLimit)); err != nil {
		return e, fmt.Errorf("%s: %w", text, err)
	}
	return e, nil
}

func (e expression) evaluate(values map[string]datum) (datum, error) {
	arguments := map[string]any{}
	for name, of := range e.uses {
		arguments[name] = values[name].text
		if of == cel.IntType {
			arguments[name] = values[name].number
		}
	}
	result, _, err := e.program.Eval(arguments)
	if err != nil {
		return datum{}, fmt.Errorf("%s with %v: %w", e.text, arguments, err)
	}
	number, _ := result.Value().(int64) // It is 0 for a text.
	return datum{text: fmt.Sprint(result.Value()), number: number}, nil
}
