package risk

import (
	"fmt"
	"net/netip"
	"regexp"
	"strings"

	"cel.dev/cel-go/cel"
	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/operators"
)

// form describes the values that a variable can have.
type form struct {
	text  string
	match func(string) bool
}

// aliasPattern matches the substitutes that settings.MerchantID makes.
var aliasPattern = regexp.MustCompile(`^m-[0-9a-f]{25}-[0-9]+$`)

// newForms apply only to new settings.
var newForms = map[string]form{
	"merchant": {"the merchant's id in the balance API, not its alias", func(id string) bool { return !aliasPattern.MatchString(id) }},
}

var forms = map[string]form{
	"country":  {"two capital letters", regexp.MustCompile(`^([A-Z]{2})?$`).MatchString},
	"currency": {"three capital letters", regexp.MustCompile(`^[A-Z]{3}$`).MatchString},
	"method":   {"card, wechat or alipay, or balance", regexp.MustCompile(`^(balance|card|wechat|alipay)$`).MatchString},
	"card":     {"12 to 19 digits", regexp.MustCompile(`^([0-9]{12,19})?$`).MatchString},
	"client_ip": {"one address in its shortest lower-case form", func(text string) bool {
		address, err := netip.ParseAddr(text)
		return text == "" || err == nil && address.Unmap().String() == text
	}},
}

// checkConstants refuses a comparison with a value that its variable can never have, because the rule would silently miss.
func checkConstants(checked *cel.Ast, lists map[string][]string, forms map[string]form) (err error) {
	eachComparison(checked, lists, func(variable, value string) {
		if form, known := forms[variable]; known && !form.match(value) && err == nil {
			err = fmt.Errorf("%s is never %.40q; it is %s", variable, value, form.text)
		}
	})
	return err
}

// eachComparison visits the texts with which a rule compares its variables.
func eachComparison(checked *cel.Ast, lists map[string][]string, visit func(variable, value string)) {
	ast.PreOrderVisit(checked.NativeRep().Expr(), ast.NewExprVisitor(func(e ast.Expr) {
		if e.Kind() != ast.CallKind {
			return
		}
		call := e.AsCall()
		if name := call.FunctionName(); name != operators.Equals && name != operators.NotEquals && name != operators.In {
			return
		}
		for i, arg := range call.Args() {
			for _, value := range constants(call.Args()[1-i], lists) {
				visit(arg.AsIdent(), value)
			}
		}
	}))
}

// constants returns the strings in a literal, a list of literals or a named list.
func constants(e ast.Expr, lists map[string][]string) (values []string) {
	switch e.Kind() {
	case ast.LiteralKind:
		if text, ok := e.AsLiteral().Value().(string); ok {
			values = []string{text}
		}
	case ast.ListKind:
		for _, element := range e.AsList().Elements() {
			values = append(values, constants(element, nil)...)
		}
	case ast.IdentKind:
		if name, ok := strings.CutPrefix(e.AsIdent(), "lists."); ok {
			values = lists[name]
		}
	}
	return values
}
