// Package rowdiff names the fields in which two records differ, for drift findings.
//
// It is importable because participants and the scanner share it; a participant's author does not need it.
package rowdiff

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// The values of a field or a row that has no other.
const (
	Missing = "missing"
	Present = "present"
)

const (
	// MaxListed bounds the differences of one finding.
	MaxListed = 8
	// maxValueRunes bounds a value.
	maxValueRunes = 160
)

// Difference is one field with both of its values.
type Difference struct {
	Field    string `json:"field"`
	Actual   string `json:"actual"`
	Expected string `json:"expected"`
}

func (d Difference) String() string {
	return fmt.Sprintf("%s is %s, expected %s", d.Field, d.Actual, d.Expected)
}

// Of formats two values. It shortens long ones to the part in which they begin to differ.
func Of(field string, actual, expected any) Difference {
	a, b := []rune(fmt.Sprint(actual)), []rune(fmt.Sprint(expected))
	same := 0
	for same < min(len(a), len(b)) && a[same] == b[same] {
		same++
	}
	from := 0
	if same > maxValueRunes/2 && max(len(a), len(b)) > maxValueRunes {
		from = same - maxValueRunes/2
	}
	return Difference{field, excerpt(a, from), excerpt(b, from)}
}

func excerpt(value []rune, from int) string {
	if len(value) == 0 {
		return `""`
	}
	text := string(value[from:min(len(value), from+maxValueRunes)])
	if from > 0 {
		text = "…" + text
	}
	if len(value) > from+maxValueRunes {
		text += "…"
	}
	return text
}

// Lost is the difference of a row or a record that should exist.
func Lost(name string) Difference { return Difference{name, Missing, Present} }

// Join describes a list in one line.
func Join(all []Difference) string {
	texts := make([]string, len(all))
	for i, d := range all {
		texts[i] = d.String()
	}
	return strings.Join(texts, "; ")
}

// JSON lists the first fields in which two JSON texts differ. Their paths start with name, which may be empty.
// An empty text is a missing record, and one that is not JSON is a single value.
func JSON(name, actual, expected string) (found []Difference) {
	Walk(name, actual, expected, func(path, a, b string) {
		if len(found) < MaxListed {
			found = append(found, Of(path, value(a), value(b)))
		}
	})
	return found
}

// Values is JSON for values that are not encoded yet.
func Values(name string, actual, expected any) []Difference {
	return JSON(name, encode(actual), encode(expected))
}

func encode(v any) string {
	raw, err := json.Marshal(v)
	if err != nil {
		return err.Error()
	}
	return string(raw)
}

func value(text string) string {
	if text == "" || text == "null" {
		return Missing
	}
	var s string
	if json.Unmarshal([]byte(text), &s) == nil && s != "" && s != Missing && !json.Valid([]byte(s)) {
		return s
	}
	return text
}

// Walk visits each field in which two JSON texts differ. The value of a missing field is empty.
func Walk(path, a, b string, differs func(path, a, b string)) {
	if a == b {
		return
	}
	x, y := members(a), members(b)
	if x == nil || y == nil {
		differs(path, a, b)
		return
	}
	both := maps.Clone(x)
	maps.Copy(both, y)
	for _, name := range slices.Sorted(maps.Keys(both)) {
		Walk(strings.TrimPrefix(path+"."+name, "."), string(x[name]), string(y[name]), differs)
	}
}

// members returns the fields of an object, or the elements of an array by index. It returns nil for any other text.
func members(text string) (found map[string]json.RawMessage) {
	var list []json.RawMessage
	if raw := bytes.TrimSpace([]byte(text)); !bytes.HasPrefix(raw, []byte("[")) {
		if json.Unmarshal(raw, &found) != nil {
			return nil
		}
		return found
	} else if json.Unmarshal(raw, &list) != nil {
		return nil
	}
	found = map[string]json.RawMessage{}
	for i, element := range list {
		found[strconv.Itoa(i)] = element
	}
	return found
}

// Fault is a wrong row in a participant's bookkeeping, which belongs to no account. The participant finds it by itself.
type Fault struct {
	// Row names it, as in "lockstep_format replicated". Slot is 0 unless the row has one.
	Row  string `json:"row"`
	Slot int    `json:"slot,omitempty"`
	// Problem says what follows and what to do. It must not change while the fault stays the same.
	Problem     string       `json:"problem"`
	Differences []Difference `json:"differences"`
	// Repair is the action of POST /lockstep/repair that corrects the row, or "" if it needs manual review.
	Repair string `json:"repair,omitempty"`
}
