// Package filters finds the query parameters that a list would ignore. Its caller would take the unfiltered answer for a filtered one.
package filters

import (
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
)

// Check refuses a malformed query, a parameter that is not known, and a parameter with different values.
func Check(rawQuery string, known ...string) (parameter string, _ error) {
	query, err := url.ParseQuery(rawQuery)
	if err != nil {
		return "", fmt.Errorf("the query is malformed: %w", err)
	}
	for _, name := range slices.Sorted(maps.Keys(query)) {
		switch short := fmt.Sprintf("%.100s", name); {
		case len(known) == 0:
			return short, fmt.Errorf("unknown parameter %q; this route takes none", short)
		case !slices.Contains(known, name):
			return short, fmt.Errorf("unknown parameter %q; this route takes %s", short, strings.Join(known, ", "))
		case len(slices.Compact(query[name])) > 1:
			return name, errors.New("it takes only one value")
		}
	}
	return "", nil
}
