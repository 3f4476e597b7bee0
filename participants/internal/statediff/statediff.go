// Package statediff names the fields in which two JSON states differ.
package statediff

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
)

const fieldsMax = 3

// Describe lists the first fields that differ, with both values. Each label says where or when its state was seen.
func Describe(first, firstLabel, second, secondLabel string) string {
	var found []string
	walk("state", first, second, func(path, a, b string) {
		found = append(found, fmt.Sprintf("field %s: %.60s %s, %.60s %s", strings.TrimPrefix(path, "state."), cmp.Or(a, "missing"), firstLabel, cmp.Or(b, "missing"), secondLabel))
	})
	return strings.Join(found[:min(len(found), fieldsMax)], "; ")
}

func walk(path, a, b string, differs func(path, a, b string)) {
	if a == b {
		return
	}
	var x, y map[string]json.RawMessage
	if json.Unmarshal([]byte(a), &x) != nil || json.Unmarshal([]byte(b), &y) != nil || x == nil || y == nil {
		differs(path, a, b)
		return
	}
	both := maps.Clone(x)
	maps.Copy(both, y)
	for _, name := range slices.Sorted(maps.Keys(both)) {
		walk(path+"."+name, string(x[name]), string(y[name]), differs)
	}
}
