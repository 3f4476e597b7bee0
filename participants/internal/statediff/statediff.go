// Package statediff names the fields in which two JSON states differ.
package statediff

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/lockstep-tx/lockstep/region/rowdiff"
)

const fieldsMax = 3

// Describe lists the first fields that differ, with both values. Each label says where or when its state was seen.
func Describe(first, firstLabel, second, secondLabel string) string {
	var found []string
	rowdiff.Walk("state", first, second, func(path, a, b string) {
		found = append(found, fmt.Sprintf("field %s: %.60s %s, %.60s %s", strings.TrimPrefix(path, "state."), cmp.Or(a, "missing"), firstLabel, cmp.Or(b, "missing"), secondLabel))
	})
	return strings.Join(found[:min(len(found), fieldsMax)], "; ")
}
