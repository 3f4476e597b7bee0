package catalog

import (
	"database/sql"
	"regexp"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/barrier"
)

// This file splits the SQL that a catalog returns into tokens.

const commonTokens = "`(?:[^`]|``)*`" + `|"(?:[^"]|"")*"|--[^\n]*|/\*(?s:.*?)\*/|\d*\.?\d+|[\pL_][\pL\pN_$]*|::|[<>!]=|<>|\S`

var tokenPatterns = map[barrier.Dialect]*regexp.Regexp{
	barrier.PostgreSQL: regexp.MustCompile(`'(?:[^']|'')*'|` + commonTokens),
	barrier.MySQL:      regexp.MustCompile(`'(?:[^'\\]|''|\\.)*'|` + commonTokens),
	barrier.SQLite:     regexp.MustCompile(`'(?:[^']|'')*'|\[[^\]]*\]|` + commonTokens),
}

// sessionValue matches the functions that SQL spells without parentheses.
var sessionValue = regexp.MustCompile(`(?i)^(current_\w+|localtime(stamp)?|(session_|system_)?user)$`)

type tokens []string

// tokenize leaves out comments and PostgreSQL's casts.
func tokenize(d barrier.Dialect, text string) (kept tokens) {
	all := tokens(tokenPatterns[d].FindAllString(text, -1))
	for i := 0; i < len(all); i++ {
		switch {
		case all[i] == "::":
			i++
			for all.is(i+1, "varying", "precision", "with", "without", "time", "zone") {
				i++
			}
			if all.is(i+1, "(") {
				i = all.closing(i + 1)
			}
		case !strings.HasPrefix(all[i], "--") && !strings.HasPrefix(all[i], "/*"):
			kept = append(kept, all[i])
		}
	}
	return kept
}

// is reports whether a token exists and is one of some words.
func (all tokens) is(i int, words ...string) bool {
	return i >= 0 && i < len(all) && slices.Contains(words, strings.ToLower(all[i]))
}

var nesting = map[string]int{"(": 1, ")": -1}

// closing returns the index of the parenthesis that closes one.
func (all tokens) closing(open int) int {
	depth := 0
	for i := open; i < len(all); i++ {
		depth += nesting[all[i]]
		if depth == 0 {
			return i
		}
	}
	return len(all) - 1
}

// find returns the first of some words outside parentheses, or -1.
func (all tokens) find(words ...string) int {
	for i := 0; i < len(all); i = all.closing(i) + 1 {
		if all.is(i, words...) {
			return i
		}
	}
	return -1
}

// bare removes enclosing parentheses.
func (all tokens) bare() tokens {
	for len(all) > 1 && all.is(0, "(") && all.closing(0) == len(all)-1 {
		all = all[1 : len(all)-1]
	}
	return all
}

func unquote(token string) string {
	if len(token) < 2 || !strings.Contains("'\"`[", token[:1]) {
		return token
	}
	return strings.ReplaceAll(token[1:len(token)-1], token[:1]+token[:1], token[:1])
}

func isString(token string) bool { return strings.HasPrefix(token, "'") }

func stringsIn(d barrier.Dialect, text string) (found []string) {
	for _, token := range tokenize(d, text) {
		if isString(token) {
			found = append(found, unquote(token))
		}
	}
	return found
}

// literal returns the value of a constant expression.
func (t *Table) literal(expression string) sql.NullString {
	switch all := tokenize(t.Dialect, expression).bare(); {
	case len(all) == 1 && !all.is(0, "null") && !sessionValue.MatchString(all[0]):
		return sql.NullString{String: unquote(all[0]), Valid: true}
	case len(all) == 2 && all.is(0, "-"):
		return sql.NullString{String: "-" + all[1], Valid: true}
	}
	return sql.NullString{}
}

// mentioned returns the columns in an expression.
func (t *Table) mentioned(expression string) (names []string) {
	all := tokenize(t.Dialect, expression)
	for i, token := range all {
		if c := t.Column(unquote(token)); c != nil && !isString(token) && !all.is(i+1, "(", ".") && !slices.Contains(names, c.Name) {
			names = append(names, c.Name)
		}
	}
	return names
}

// addExpressions finds the constraints and the computed columns in a CREATE TABLE statement.
func (r *reader) addExpressions(statement string) {
	pattern := tokenPatterns[r.Dialect]
	all, places := tokens(pattern.FindAllString(statement, -1)), pattern.FindAllStringIndex(statement, -1)
	var defined *Column
	depth := 0
	for i, token := range all {
		if depth == 1 && all.is(i-1, "(", ",") {
			defined = r.Column(unquote(token))
		}
		depth += nesting[token]
		if !all.is(i+1, "(") {
			continue
		}
		switch expression := statement[places[i+1][1]:places[all.closing(i+1)][0]]; {
		case all.is(i, "as") && defined != nil:
			defined.expression = expression
		case all.is(i, "check") && all.is(i-2, "constraint"):
			r.addCheck(unquote(all[i-1]), expression, false)
		case all.is(i, "check"):
			r.addCheck("", expression, false)
		}
	}
}
