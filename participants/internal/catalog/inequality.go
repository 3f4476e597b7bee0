package catalog

import (
	"math/big"
	"regexp"
	"slices"
)

// Inequality says that the sum of Constant and of each column times its factor is at least 0, or above 0 if it is Strict.
type Inequality struct {
	Factors  map[string]int64
	Constant *big.Rat
	Strict   bool
}

// Inequalities returns what a constraint requires of columns that are not NULL.
// It understands comparisons of sums and differences, BETWEEN, AND, and tests for NULL.
func (t *Table) Inequalities(c Check) (_ []Inequality, isUnderstood bool) {
	return t.condition(tokenize(t.Dialect, c.Expression))
}

func (t *Table) condition(all tokens) ([]Inequality, bool) {
	all = all.bare()
	if or := all.find("or"); or >= 0 {
		switch left, right := all[:or], all[or+1:]; {
		case left.testsForNull():
			return t.condition(right)
		case right.testsForNull():
			return t.condition(left)
		}
		return nil, false
	}
	between, and := all.find("between"), all.find("and")
	switch {
	case between > 0 && between < and:
		return t.condition(slices.Concat(all[:between], tokens{">="}, all[between+1:and+1], all[:between], tokens{"<="}, all[and+1:]))
	case and >= 0:
		left, isLeftUnderstood := t.condition(all[:and])
		right, isRightUnderstood := t.condition(all[and+1:])
		return append(left, right...), isLeftUnderstood && isRightUnderstood
	case len(all) == 4 && all.is(1, "is") && all.is(2, "not") && all.is(3, "null"):
		return nil, true
	}
	at := all.find("<", "<=", ">", ">=")
	if at < 0 {
		return nil, false
	}
	greater, less := all[:at], all[at+1:]
	if all.is(at, "<", "<=") {
		greater, less = less, greater
	}
	q := Inequality{Factors: map[string]int64{}, Constant: new(big.Rat), Strict: all.is(at, "<", ">")}
	return []Inequality{q}, t.addSum(q, greater, 1) && t.addSum(q, less, -1)
}

func (all tokens) testsForNull() bool {
	all = all.bare()
	return len(all) == 3 && all.is(1, "is") && all.is(2, "null")
}

var plainNumber = regexp.MustCompile(`^-?\d*\.?\d+$`)

// addSum adds the terms of a sum to q, each multiplied by outer.
func (t *Table) addSum(q Inequality, all tokens, outer int64) bool {
	sign, expectsTerm := outer, true
	for i := 0; i < len(all); i = all.closing(i) + 1 {
		switch {
		case all.is(i, "-"):
			sign = -sign
			expectsTerm = true
		case all.is(i, "+"):
			expectsTerm = true
		case expectsTerm && t.addTerm(q, all[i:all.closing(i)+1].bare(), sign):
			sign = outer
			expectsTerm = false
		default:
			return false
		}
	}
	return !expectsTerm
}

func (t *Table) addTerm(q Inequality, term tokens, sign int64) bool {
	if len(term) != 1 {
		return t.addSum(q, term, sign)
	}
	text := unquote(term[0])
	if c := t.Column(text); c != nil && !isString(term[0]) {
		q.Factors[c.Name] += sign
		return true
	}
	if !plainNumber.MatchString(text) {
		return false
	}
	n, isNumber := new(big.Rat).SetString(text)
	if isNumber {
		q.Constant.Add(q.Constant, n.Mul(n, big.NewRat(sign, 1)))
	}
	return isNumber
}
