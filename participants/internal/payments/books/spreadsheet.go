package books

import (
	"regexp"
	"strconv"
	"strings"
	"unicode"

	"github.com/lockstep-tx/lockstep/region/reconcile/channelfile"
)

// ByteOrderMark makes a spreadsheet read a CSV file as UTF-8.
const ByteOrderMark = "\uFEFF"

func isASCII(text string) bool {
	return !strings.ContainsFunc(text, func(r rune) bool { return r > unicode.MaxASCII })
}

// converted matches a text that a spreadsheet would change: it drops leading zeros and digits after the 15th, and reads exponents,
// decimals, percentages, dates and times. A text that starts with an apostrophe matches too, so that a program can always remove the first.
var converted = regexp.MustCompile(`^(0\d+$|\d{16,}$|\d+([eE][+-]?\d+|[.,]\d+|%|([-/:]\d+){1,2})$|')`)

// Cell keeps a client's text from becoming a formula or a number.
func Cell(text string) string {
	if converted.MatchString(text) {
		text = "'" + text
	}
	return channelfile.WithoutFormulas(text)
}

// VersionCell is empty for an unknown version.
func VersionCell(version int64) string {
	if version == 0 {
		return ""
	}
	return strconv.FormatInt(version, 10)
}
