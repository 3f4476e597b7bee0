package retries

import "regexp"

// The keys of these rules are regular expressions for TABLE/COLUMN or TABLE/DELETE. Any other change must be detected,
// so a new table or column fails the sweep until scans cover it.

// localData has no counterpart to compare with. The sweep does not alter it.
var localData = map[string]string{
	`_format/`:                    "format markers are checked at startup and differ during an upgrade",
	`/(create_time|update_time)$`: "local clock readings",
	`\.barrier/id$`:               "a local sequence number",
}

func reason(rules map[string]string, change string) string {
	for pattern, why := range rules {
		if regexp.MustCompile(pattern).MatchString(change) {
			return why
		}
	}
	return ""
}
