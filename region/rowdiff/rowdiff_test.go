package rowdiff

import (
	"strings"
	"testing"
)

func TestDifferencesNameTheFieldAndBothValues(t *testing.T) {
	long := strings.Repeat("x", 500)
	for _, c := range []struct{ actual, expected, want string }{
		{`{"a":1,"b":{"c":[1,2]}}`, `{"a":1,"b":{"c":[1,3]}}`, "row.b.c.1 is 2, expected 3"},
		{`{"a":"x"}`, `{"b":""}`, `row.a is x, expected missing; row.b is missing, expected ""`},
		{`{"a":"1"}`, `{"a":1}`, `row.a is "1", expected 1`},
		{``, `{"a":1}`, `row is missing, expected {"a":1}`},
		{`{"a":`, `{"a":1}`, `row is {"a":, expected {"a":1}`},
		{`"` + long + `a"`, `"` + long + `b"`, "row is …" + long[:80] + "a, expected …" + long[:80] + "b"},
		{`{"a":1}`, `{"a":1}`, ""},
	} {
		if got := Join(JSON("row", c.actual, c.expected)); got != c.want {
			t.Errorf("%.40s and %.40s: got %q, want %q", c.actual, c.expected, got, c.want)
		}
	}
}
