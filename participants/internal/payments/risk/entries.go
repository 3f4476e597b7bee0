package risk

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode"

	"cel.dev/cel-go/cel"
	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/operators"
)

// parsers are the functions that fail for some texts in their last argument. Each has an expression that fails for the same ones.
var parsers = map[string]string{
	"cidr": "cidr(entry)", "ip": "ip(entry)", "matches": "''.matches(entry)",
	"containsIP": "cidr('0.0.0.0/0').containsIP(entry)", "containsCIDR": "cidr('0.0.0.0/0').containsCIDR(entry)",
	"int": "int(entry)", "uint": "uint(entry)", "double": "double(entry)", "bool": "bool(entry)",
	"duration": "duration(entry)", "timestamp": "timestamp(entry)",
}

// CheckNew has the checks that only new settings must pass. Compile cannot make them: it also reads what older releases stored.
func (c Config) CheckNew() error {
	env, err := c.environment()
	if err != nil {
		return err
	}
	set, err := Compile(c)
	if err := cmp.Or(err, checkSpaces(c.Lists)); err != nil {
		return err
	}
	for i, r := range c.conditions() {
		checked, issues := env.Compile(r.When)
		if err = issues.Err(); err == nil {
			err = cmp.Or(checkEntries(env, checked, c.Lists), checkConstants(checked, c.Lists, newForms), set.try(i, checked))
		}
		if err != nil {
			return fmt.Errorf("rule %.64q: %w", r.Name, err)
		}
	}
	return nil
}

// conditions returns the risk rules, and then the routes.
func (c Config) conditions() (all []Condition) {
	for _, r := range c.Risk {
		all = append(all, r.Condition)
	}
	for _, r := range c.Routes {
		all = append(all, r.Condition)
	}
	return all
}

// checkSpaces refuses an entry that looks like a value but would never equal it.
func checkSpaces(lists map[string][]string) error {
	isInvisible := func(r rune) bool { return unicode.IsSpace(r) || unicode.In(r, unicode.Cc, unicode.Cf) }
	for _, name := range slices.Sorted(maps.Keys(lists)) {
		for _, entry := range lists[name] {
			if strings.TrimFunc(entry, isInvisible) != entry {
				return fmt.Errorf("list %s: the entry %.100q starts or ends with a space or an invisible character; remove that", name, entry)
			}
		}
	}
	return nil
}

// checkEntries refuses a list entry that a loop cannot parse, because the rule would then fail for unrelated payments.
func checkEntries(env *cel.Env, checked *cel.Ast, lists map[string][]string) (err error) {
	ast.PreOrderVisit(checked.NativeRep().Expr(), ast.NewExprVisitor(func(e ast.Expr) {
		if e.Kind() != ast.ComprehensionKind {
			return
		}
		loop := e.AsComprehension()
		for _, function := range parsersOf(loop) {
			if err == nil {
				err = parseAll(env, function, constants(loop.IterRange(), lists))
			}
		}
	}))
	return err
}

// parsersOf returns the parsers that a loop applies to its entries. It returns none if the loop also inspects them in another way,
// such as isCIDR, because that may keep some entries from the parser.
func parsersOf(loop ast.ComprehensionExpr) (functions []string) {
	isEntry := func(e ast.Expr) bool { return e.AsIdent() == loop.IterVar() }
	var guarded bool
	ast.PreOrderVisit(loop.LoopStep(), ast.NewExprVisitor(func(e ast.Expr) {
		if e.Kind() != ast.CallKind {
			return
		}
		call := e.AsCall()
		switch name, args := call.FunctionName(), call.Args(); {
		case parsers[name] != "" && len(args) > 0 && isEntry(args[len(args)-1]):
			functions = append(functions, name)
		case name == operators.Equals && args[0].Kind() == ast.IdentKind && args[1].Kind() == ast.IdentKind: // It holds only for some payments.
		case slices.ContainsFunc(args, isEntry), call.IsMemberFunction() && isEntry(call.Target()):
			guarded = true
		}
	}))
	if guarded {
		return nil
	}
	return functions
}

func parseAll(env *cel.Env, function string, entries []string) error {
	env, err := env.Extend(cel.Variable("entry", cel.StringType))
	if err != nil {
		return err
	}
	checked, issues := env.Compile(parsers[function])
	if err := issues.Err(); err != nil {
		return err
	}
	program, err := env.Program(checked)
	if err != nil {
		return err
	}
	for _, entry := range entries {
		if _, _, err := program.Eval(map[string]any{"entry": entry}); err != nil {
			return fmt.Errorf("%s() fails for the list entry %.100q: %.300s", function, entry, err.Error())
		}
	}
	return nil
}
