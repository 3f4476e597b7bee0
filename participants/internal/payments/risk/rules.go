// Package risk decides whether a payment of any method may proceed, and which channels may take it. Its rules are written in CEL.
//
// To give the rules another input, add a line to Facts.variables; the compiler of the rules takes its name and type from there.
// If clients must send the input, add a field to payment.Risk instead. Both APIs accept it then, and it becomes a variable.
package risk

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"cel.dev/cel-go/cel"
	"cel.dev/cel-go/ext"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
)

// Action is the result of a risk check.
type Action string

// The actions.
const (
	Allow     Action = "allow"
	Deny      Action = "deny"
	Challenge Action = "challenge"
)

const (
	maxRules = 200
	// maxCost bounds the evaluation of one rule. Comparing with one list entry costs about 1.
	maxCost = 1_000_000
)

// Config is the part of the settings that this package reads. In each list of rules, the first match applies.
type Config struct {
	Lists   map[string][]string `json:"lists,omitempty"`
	Risk    []RiskRule          `json:"risk,omitempty"`
	Routes  []Route             `json:"routes,omitempty"`
	Scoring *Scoring            `json:"scoring,omitempty"`
}

// Condition is a named expression.
type Condition struct {
	Name string `json:"name"`
	When string `json:"when"`
}

// RiskRule decides whether a payment may proceed.
type RiskRule struct {
	Condition
	Action Action `json:"action"`
}

// Route restricts a payment to some channels.
type Route struct {
	Condition
	Channels []string `json:"channels"`
}

// Verdict is the result of the risk rules. Rule is empty if none matched.
type Verdict struct {
	Action Action `json:"action"`
	Rule   string `json:"rule,omitempty"`
	// Error says why Rule could not be evaluated. Only older releases have stored such a verdict.
	Error string `json:"error,omitempty"`
}

// Set is a compiled Config. It is safe for concurrent use.
type Set struct {
	config       Config
	risk, routes []cel.Program
}

var (
	listName      = regexp.MustCompile(`^[a-z][a-z0-9_]{0,63}$`)
	listReference = regexp.MustCompile(`\blists\.(\w+)`)
)

// Compile checks every rule. Its error names the first invalid one.
func Compile(c Config) (*Set, error) {
	if len(c.Risk)+len(c.Routes) > maxRules {
		return nil, fmt.Errorf("there are %d rules; the limit is %d", len(c.Risk)+len(c.Routes), maxRules)
	}
	env, err := c.environment()
	if err != nil {
		return nil, err
	}
	s, names := &Set{config: c}, map[string]bool{}
	for i, r := range c.Risk {
		program, err := r.compile(env, names, c.Lists)
		if err == nil && r.Action != Allow && r.Action != Deny && r.Action != Challenge {
			err = fmt.Errorf("action must be allow, deny or challenge, not %.20q", r.Action)
		}
		if s.risk = append(s.risk, program); err != nil {
			return nil, fmt.Errorf("risk rule %d (%.64q): %w", i+1, r.Name, err)
		}
	}
	for i, r := range c.Routes {
		program, err := r.compile(env, names, c.Lists)
		if err == nil && len(r.Channels) == 0 {
			err = errors.New("channels is empty")
		}
		if s.routes = append(s.routes, program); err != nil {
			return nil, fmt.Errorf("route %d (%.64q): %w", i+1, r.Name, err)
		}
	}
	return s, nil
}

// environment declares the variables and the lists.
func (c Config) environment() (*cel.Env, error) {
	options := []cel.EnvOption{cel.CrossTypeNumericComparisons(true), cel.ExtendedValidations(), ext.Strings(), ext.Network()}
	for name, value := range (Facts{}).variables() {
		switch value.(type) {
		case string:
			options = append(options, cel.Variable(name, cel.StringType))
		case int64:
			options = append(options, cel.Variable(name, cel.IntType))
		case bool:
			options = append(options, cel.Variable(name, cel.BoolType))
		default:
			options = append(options, cel.Variable(name, cel.DoubleType))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(c.Lists)) {
		if !listName.MatchString(name) {
			return nil, fmt.Errorf("list %.70q must be named with lower-case letters, digits and underscores", name)
		}
		options = append(options, cel.Variable("lists."+name, cel.ListType(cel.StringType)))
	}
	return cel.NewEnv(options...)
}

func (c Condition) compile(env *cel.Env, names map[string]bool, lists map[string][]string) (cel.Program, error) {
	if c.Name == "" || len(c.Name) > 64 || names[c.Name] {
		return nil, errors.New("name must be unique and have 1 to 64 bytes")
	}
	names[c.Name] = true
	ast, issues := env.Compile(c.When)
	if err := issues.Err(); err != nil {
		for _, match := range listReference.FindAllStringSubmatch(c.When, -1) {
			if _, defined := lists[match[1]]; !defined {
				return nil, fmt.Errorf("list %.70q is not under lists", match[1])
			}
		}
		return nil, fmt.Errorf("%.1000s", err.Error())
	}
	if !ast.OutputType().IsExactType(cel.BoolType) {
		return nil, fmt.Errorf("when must be true or false, but its type is %s", ast.OutputType())
	}
	if err := checkConstants(ast, lists, forms); err != nil {
		return nil, err
	}
	return env.Program(ast, cel.CostLimit(maxCost))
}

// first returns the index of the first program that is true or fails, or -1.
func (s *Set) first(programs []cel.Program, f Facts) (int, error) {
	variables := f.variables()
	for name, list := range s.config.Lists {
		variables["lists."+name] = list
	}
	for i, program := range programs {
		if out, _, err := program.Eval(variables); err != nil || out.Value() == true {
			return i, err
		}
	}
	return -1, nil
}

// Assess applies the risk rules. A rule that fails gives Deny with an Error, so that a mistake in a block rule admits nothing.
func (s *Set) Assess(f Facts) Verdict {
	switch i, err := s.first(s.risk, f); {
	case err != nil:
		return failed(s.config.Risk[i].Name, err)
	case i >= 0:
		return Verdict{Action: s.config.Risk[i].Action, Rule: s.config.Risk[i].Name}
	}
	return Verdict{Action: Allow}
}

// decide is Assess, followed by the first matching route if the payment needs a channel.
func (s *Set) decide(f Facts) (Verdict, Route) {
	verdict := s.Assess(f)
	if verdict.Action == Deny || f.Method == accounting.Balance {
		return verdict, Route{}
	}
	switch i, err := s.first(s.routes, f); {
	case err != nil:
		return failed(s.config.Routes[i].Name, err), Route{}
	case i >= 0:
		return verdict, s.config.Routes[i]
	}
	return verdict, Route{}
}

// Mentions reports whether a rule's text has one of some words.
func (c Config) Mentions(words ...string) bool {
	has := func(rule Condition) bool {
		return slices.ContainsFunc(words, func(word string) bool { return strings.Contains(rule.When, word) })
	}
	return slices.ContainsFunc(c.Risk, func(r RiskRule) bool { return has(r.Condition) }) ||
		slices.ContainsFunc(c.Routes, func(r Route) bool { return has(r.Condition) })
}
