package sidecar

import (
	"encoding/json"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"
)

// This file gives each descriptive value one spelling in states and plans, whatever the database. NULL is the empty text.

const (
	// presentMark precedes the values of the types that admit an empty text besides NULL.
	presentMark   = "="
	maxValueBytes = 8000
	// maxJSONDepth is below MariaDB's limit.
	maxJSONDepth = 30
)

var (
	uuidDigits  = regexp.MustCompile(`^([0-9a-f]{8})-?([0-9a-f]{4})-?([0-9a-f]{4})-?([0-9a-f]{4})-?([0-9a-f]{12})$`)
	timeLayouts = []string{time.RFC3339, "2006-01-02T15:04:05", "2006-01-02T15:04:05Z07", "2006-01-02T15:04:05 Z07:00"}
	// expected completes "must be" for each descriptive type.
	expected = map[string]string{
		textType: "a string", rawType: "a string", numberType: "an exact number", booleanType: "true or false", uuidType: "a UUID",
		timestampType: "a time such as 2030-01-31T12:00:00Z", dateType: "a date such as 2030-01-31", jsonType: "JSON without zero bytes, at most 30 levels deep, and with integers beyond 64 bits as strings",
	}
)

// parseTime takes a time without a zone as UTC.
func parseTime(text string) (time.Time, bool) {
	for _, layout := range timeLayouts {
		if t, err := time.Parse(layout, strings.Replace(text, " ", "T", 1)); err == nil {
			return t.UTC(), t.UTC().Year() >= 1 && t.UTC().Year() <= 9999
		}
	}
	return time.Time{}, false
}

// canonical returns the spelling of a value that is not NULL.
func (c *column) canonical(text string) (_ string, isValid bool) {
	switch c.Type {
	case numberType:
		if n := parseDecimal(text); n != nil {
			return formatDecimal(n), true
		}
		return "", false
	case booleanType:
		b, err := strconv.ParseBool(text)
		return strconv.FormatBool(b), err == nil
	case timestampType:
		t, isValid := parseTime(text)
		return t.Format(time.RFC3339Nano), isValid
	case dateType:
		_, isValid := parseTime(text + "T00:00:00")
		return text, isValid
	case uuidType:
		text = strings.ToLower(text)
		return uuidDigits.ReplaceAllString(text, "$1-$2-$3-$4-$5"), uuidDigits.MatchString(text)
	case jsonType:
		var value any
		decoder := json.NewDecoder(strings.NewReader(text))
		decoder.UseNumber()
		if decoder.Decode(&value) != nil || !json.Valid([]byte(text)) {
			return "", false
		}
		return encodeJSON(value)
	}
	if !c.isPlainText() {
		text = presentMark + text
	}
	return text, utf8.ValidString(text)
}

// plain removes presentMark.
func (c *column) plain(value string) string {
	if c.KeepNull || c.Type == rawType {
		return strings.TrimPrefix(value, presentMark)
	}
	return value
}

func encodeJSON(value any) (string, bool) {
	var text strings.Builder
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false)
	err := encoder.Encode(value)
	return strings.TrimSpace(text.String()), err == nil
}

// isStorableJSON reports whether every database takes a decoded value.
func isStorableJSON(value any, depth int) bool {
	switch value := value.(type) {
	case string:
		return !strings.ContainsRune(value, 0)
	case json.Number:
		_, err := value.Float64()
		return err == nil && decimalPattern.MatchString(string(value))
	case float64: // An integer beyond 64 bits becomes one, and may have lost digits.
		return math.Abs(value) < math.MaxInt64 || decimalOf(value) != nil
	case []any:
		return depth < maxJSONDepth && !slices.ContainsFunc(value, func(element any) bool { return !isStorableJSON(element, depth+1) })
	case map[string]any:
		var parts []any
		for name, member := range value {
			parts = append(parts, name, member)
		}
		return isStorableJSON(parts, depth)
	}
	return true
}

// valueOf converts what an application has given for a descriptive column.
func (c *column) valueOf(given any) (_ string, isValid bool) {
	text, isText := given.(string)
	switch {
	case given == nil:
		return "", true
	case c.Type == jsonType:
		text, isValid = encodeJSON(given)
		return text, isValid && isStorableJSON(given, 0)
	case c.Type == booleanType:
		b, isBoolean := given.(bool)
		return strconv.FormatBool(b), isBoolean
	case c.Type == numberType && decimalOf(given) != nil:
		return formatDecimal(decimalOf(given)), true
	case !isText:
		return "", false
	}
	return c.canonical(text)
}

// answer returns a column's value as a read has it. Numbers that a JSON library could round are strings.
func (c *column) answer(s state) any {
	value, _ := s.Texts[c.key].Text()
	switch {
	case c.Type == integerType:
		return s.integer(c.key)
	case c.Type == decimalType:
		return c.format(s.integer(c.key))
	case value == "" && !c.isPlainText():
		return nil
	case c.Type == booleanType, c.Type == jsonType:
		return json.RawMessage(value)
	case c.Type == numberType:
		if n, err := strconv.ParseInt(value, 10, 64); err == nil && checkInteger("", n) == nil {
			return n
		}
	}
	return c.plain(value)
}
