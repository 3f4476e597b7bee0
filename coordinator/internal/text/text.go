// Package text prepares untrusted strings for messages.
package text

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Escape replaces control characters, direction marks and invalid bytes with escapes such as \x1b.
func Escape(s string) string {
	clean := func(r rune) bool {
		return r == ' ' || unicode.IsPrint(r) && r != utf8.RuneError
	}
	if utf8.ValidString(s) && strings.IndexFunc(s, func(r rune) bool { return !clean(r) }) < 0 {
		return s
	}
	var b strings.Builder
	for i := 0; i < len(s); {
		r, n := utf8.DecodeRuneInString(s[i:])
		switch {
		case r == utf8.RuneError && n == 1:
			fmt.Fprintf(&b, `\x%02x`, s[i])
		case clean(r):
			b.WriteRune(r)
		default:
			q := strconv.QuoteRuneToASCII(r)
			b.WriteString(q[1 : len(q)-1])
		}
		i += n
	}
	return b.String()
}

// Shorten puts s on one line of at most n characters.
func Shorten(s string, n int) string {
	s = strings.Join(strings.Fields(s), " ")
	if r := []rune(s); len(r) > n {
		return string(r[:n-1]) + "…"
	}
	return s
}

// ShortenCause is Shorten for a chain of errors. It cuts the middle, because the root cause is at the end.
func ShortenCause(s string, n int) string {
	r := []rune(strings.Join(strings.Fields(s), " "))
	if len(r) <= n {
		return string(r)
	}
	head := n / 2
	return string(r[:head]) + "…" + string(r[len(r)-(n-head-1):])
}

// Quote returns s unchanged if it is a plain word, and otherwise in single quotes, as a shell reads them.
func Quote(s string) string {
	plain := func(r rune) bool {
		return r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' || strings.ContainsRune("-_.:/", r)
	}
	if s != "" && strings.IndexFunc(s, func(r rune) bool { return !plain(r) }) < 0 {
		return s
	}
	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
}

// First names the first five items of a list and counts the rest.
func First[T any](list []T, name func(T) string) string {
	const most = 5
	var names []string
	for _, x := range list[:min(len(list), most)] {
		names = append(names, name(x))
	}
	if more := len(list) - most; more > 0 {
		names = append(names, fmt.Sprintf("and %d more", more))
	}
	return strings.Join(names, "; ")
}

// Host returns the host or participant name in an HTTP, gRPC or lockstep:// address, without credentials.
func Host(address string) string {
	address, _, _ = strings.Cut(address, "?")
	if _, rest, ok := strings.Cut(address, "://"); ok {
		address = rest
	}
	host, _, _ := strings.Cut(address, "/")
	return host[strings.LastIndex(host, "@")+1:]
}

// jsonError matches an error document with its message, also if its end was cut off.
var jsonError = regexp.MustCompile(`\{(?:"\w+":(?:"[^"]*",|\w+,|\{))*"(?:message|detail)":"((?:[^"\\]|\\.)*)(?:"[^{}]*\}+)?`)

// WithoutJSON replaces each error document in a text with its message.
func WithoutJSON(s string) string {
	return jsonError.ReplaceAllStringFunc(s, func(document string) string {
		return strings.NewReplacer(`\"`, `"`, `\n`, " ", `\t`, " ", `\u003e`, ">").Replace(jsonError.FindStringSubmatch(document)[1])
	})
}
