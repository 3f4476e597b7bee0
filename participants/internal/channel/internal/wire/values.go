// Package wire has the validation, signing and HTTP code that the channel adapters and the simulator share.
package wire

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/lockstep-tx/lockstep/participants/internal/channel"
)

// CallTimeout limits one request, unless the caller's deadline is earlier.
const CallTimeout = 30 * time.Second

// China is Asia/Shanghai, which has had no daylight saving time since 1991.
var China = time.FixedZone("CST", 8*60*60)

var (
	idPattern   = regexp.MustCompile(`^[a-z0-9]{1,32}$`)
	yuanPattern = regexp.MustCompile(`^(\d{1,16})(?:\.(\d{1,2}))?$`)
)

// NotSent marks err as a failure before the request left this process.
func NotSent(err error) error { return fmt.Errorf("%w: %w", channel.ErrNotSent, err) }

// FollowUp describes the failure of an operation's later request. It drops ErrNotSent, because an earlier request was sent.
func FollowUp(step string, err error) error { return fmt.Errorf("%s: %v", step, err) }

// CheckID validates order and refund ids.
func CheckID(ids ...string) error {
	for _, id := range ids {
		if !idPattern.MatchString(id) {
			return NotSent(fmt.Errorf("id %.40q must have 1 to 32 lower-case letters and digits", id))
		}
	}
	return nil
}

var queryIDPattern = regexp.MustCompile(`^[A-Za-z0-9_-]{1,64}$`)

// CheckQueryID validates the id in a query. Reconciliation also asks about orders that other systems created.
func CheckQueryID(id string) error {
	if !queryIDPattern.MatchString(id) {
		return NotSent(fmt.Errorf("id %.80q must have 1 to 64 letters, digits, hyphens and underscores", id))
	}
	return nil
}

// CheckYuan validates an amount for a wallet.
func CheckYuan(amount int64, currency string) error {
	if currency != "CNY" {
		return NotSent(fmt.Errorf("currency %.8q is not supported; the channel accepts only CNY", currency))
	}
	if amount <= 0 {
		return NotSent(fmt.Errorf("amount %d is not positive", amount))
	}
	return nil
}

// CompactDay converts a day from time.DateOnly to yyyymmdd.
func CompactDay(day string) (string, error) {
	t, err := time.Parse(time.DateOnly, day)
	if err != nil {
		return "", NotSent(fmt.Errorf("day %.40q is not a date in the form YYYY-MM-DD", day))
	}
	return t.Format("20060102"), nil
}

// FormatYuan writes fen as decimal text.
func FormatYuan(fen int64) string {
	if fen < 0 {
		return "-" + FormatYuan(-fen)
	}
	return fmt.Sprintf("%d.%02d", fen/100, fen%100)
}

// ParseYuan reads unsigned decimal text as fen.
func ParseYuan(text string) (int64, error) {
	m := yuanPattern.FindStringSubmatch(text)
	if m == nil {
		return 0, fmt.Errorf("amount %.40q is not a decimal number with at most two places", text)
	}
	return strconv.ParseInt(m[1]+(m[2] + "00")[:2], 10, 64)
}

// Description returns the order's description in at most limit bytes, or its id if no text remains.
// Spaces replace the forbidden characters, control characters, invalid UTF-8 and four-byte characters, which WeChat Pay refuses.
func Description(o channel.Order, limit int, forbidden string) string {
	var b strings.Builder
	for _, r := range strings.TrimSpace(o.Description) {
		if unicode.IsControl(r) || r == utf8.RuneError || r > 0xFFFF || strings.ContainsRune(forbidden, r) {
			r = ' '
		}
		if b.Len()+utf8.RuneLen(r) > limit {
			break
		}
		b.WriteRune(r)
	}
	if text := strings.TrimSpace(b.String()); text != "" {
		return text
	}
	return o.ID
}

var namePattern = regexp.MustCompile(`^[a-z0-9][a-z0-9_-]{0,31}$`)

// CheckName validates an account's name, which appears in URLs and file names.
func CheckName(name string) error {
	if !namePattern.MatchString(name) {
		return fmt.Errorf("name %.64q must have 1 to 32 lower-case letters, digits, hyphens and underscores, and start with a letter or digit", name)
	}
	return nil
}
