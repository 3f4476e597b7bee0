package txn

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

// canonicalPayload is equal for JSON objects or arrays that differ only in whitespace, field order, escapes or the notation of
// numbers. Any other payload equals only itself.
func canonicalPayload(payload []byte) string {
	if json.Valid(payload) && strings.IndexByte("{[", bytes.TrimSpace(payload)[0]) >= 0 {
		decoder := json.NewDecoder(bytes.NewReader(payload))
		decoder.UseNumber()
		if value, ok := canonicalValue(decoder); ok {
			return value
		}
	}
	return "r" + string(payload)
}

// canonicalValue reads one value. It fails if decoding may have lost information.
func canonicalValue(decoder *json.Decoder) (string, bool) {
	token, err := decoder.Token()
	switch value := token.(type) {
	case json.Delim:
		return canonicalMembers(decoder, value)
	case json.Number:
		return "#" + canonicalNumber(string(value)), true
	case string:
		return `"` + value, !strings.ContainsRune(value, utf8.RuneError)
	case bool:
		return strconv.FormatBool(value), true
	}
	return "null", err == nil
}

// canonicalMembers returns a hash of an object or array, so that deep nesting costs linear time.
func canonicalMembers(decoder *json.Decoder, open json.Delim) (string, bool) {
	type member struct{ order, name, value string }
	var members []member
	for decoder.More() {
		name, nameOK := "", true
		if open == '{' {
			name, nameOK = canonicalValue(decoder)
		}
		value, valueOK := canonicalValue(decoder)
		if !nameOK || !valueOK {
			return "", false
		}
		members = append(members, member{strings.ToLower(strings.ToUpper(name)), name, value})
	}
	// Names that are equal apart from case keep their order, because many parsers let the last one win.
	slices.SortStableFunc(members, func(a, b member) int { return strings.Compare(a.order, b.order) })
	var text []byte
	for _, m := range members {
		text = appendFields(text, m.name, m.value)
	}
	sum := sha256.Sum256(text)
	_, err := decoder.Token()
	return open.String() + string(sum[:]), err == nil
}

// canonicalNumber returns a number's significant digits and exponent. It never rounds.
func canonicalNumber(number string) string {
	mantissa, power, scientific := strings.Cut(strings.ToLower(number), "e")
	exponent, err := strconv.ParseInt(power, 10, 32)
	if scientific && err != nil {
		return number
	}
	whole, fraction, _ := strings.Cut(mantissa, ".")
	digits := strings.TrimLeft(whole+fraction, "-0")
	significant := strings.TrimRight(digits, "0")
	if significant == "" {
		return "0"
	}
	exponent += int64(len(digits) - len(significant) - len(fraction))
	if number[0] == '-' {
		significant = "-" + significant
	}
	return fmt.Sprintf("%se%d", significant, exponent)
}

// appendFields puts each field's length before it, so that different lists give different bytes.
func appendFields(text []byte, fields ...string) []byte {
	for _, field := range fields {
		text = binary.AppendUvarint(text, uint64(len(field)))
		text = append(text, field...)
	}
	return text
}
