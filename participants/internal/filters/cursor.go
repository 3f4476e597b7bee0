package filters

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"net/url"
	"strings"
)

// Bind returns a cursor that Unbind accepts only with the filters of query. A list without filters keeps its plain cursor.
func Bind(cursor string, query url.Values) string {
	if sum := digest(query); cursor != "" && sum != "" {
		return cursor + "." + sum
	}
	return cursor
}

// Unbind returns the plain cursor in the parameter after. It accepts a plain one, which older releases issue, with any filters.
func Unbind(query url.Values) (string, error) {
	cursor, sum, isBound := strings.Cut(query.Get("after"), ".")
	if isBound && sum != digest(query) {
		return "", errors.New("the cursor belongs to a list with other filters; repeat those of its first page")
	}
	return cursor, nil
}

// digest returns "" if there are no filters.
func digest(query url.Values) string {
	filters := url.Values{}
	for name := range query {
		switch value := query.Get(name); {
		case name == "after", name == "limit", value == "":
		case name == "from", name == "to": // A client may compute these from its clock for each page.
			filters.Set(name, "")
		default:
			filters.Set(name, value)
		}
	}
	if len(filters) == 0 {
		return ""
	}
	return fmt.Sprintf("%.4x", sha256.Sum256([]byte(filters.Encode())))
}
