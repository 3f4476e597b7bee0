package channelfile

import (
	"cmp"
	"path/filepath"
	"regexp"
	"strings"

	"golang.org/x/text/encoding/htmlindex"
)

// checkOptions validates the settings for archives, encodings, words and bank statements.
func (m *Mapping) checkOptions(fault func(field, format string, args ...any)) {
	m.decoder, m.memberName = nil, nil
	charset, err := htmlindex.Get(m.Encoding)
	switch name := strings.ToLower(m.Encoding); {
	case err != nil:
		fault("encoding", "%q is unknown; use a name such as utf-8, gb18030 or windows-1252", m.Encoding)
	case !strings.HasPrefix(name, "utf"): // UTF-16 is recognised by content
		m.decoder = charset
	}
	if m.Member != "" {
		if m.memberName, err = regexp.Compile(m.Member); err != nil {
			fault("member", "%w", err)
		}
	}
	if m.Totals != "" && m.Totals != "none" {
		fault("totals", "%q: use none, or omit the setting", m.Totals)
	}
	if m.Refunds != "" && m.Refunds != "manual" && m.Refunds != "automatic" {
		fault("refunds", "%q: use automatic or manual", m.Refunds)
	}
	if m.MT940Reference != "" && m.MT940Reference != "owner" && m.MT940Reference != "end_to_end" {
		fault("mt940_reference", "%q: use end_to_end or owner", m.MT940Reference)
	}
	if m.Has("order_amount") != m.Has("order_currency") {
		fault("fields.order_amount", "map it together with fields.order_currency")
	}
	if m.Kind == Bill && m.Fields["direction"].Optional {
		fault("fields.direction", "it cannot be optional; omit it if amounts are signed")
	}
	if m.MaxFileBytes < 0 {
		fault("max_file_bytes", "it must be positive")
	}
	for word, direction := range m.Directions {
		if direction != "debit" && direction != "credit" {
			fault("directions."+word, "%q: use debit or credit", direction)
		}
	}
	for word, state := range m.RefundStates {
		if stateNamed(state) == None {
			fault("refund_states."+word, "%q: use paid, failed or open", state)
		}
	}
	if m.Has("refund_state") && len(m.RefundStates) == 0 {
		fault("refund_states", "fields.refund_state requires it")
	}
	if m.Has("statement_account") != (m.StatementAccount != "") && !m.isBank() {
		fault("statement_account", "set it together with fields.statement_account, the column that it is compared with")
	}
	if m.isBank() && m.Kind != Bill {
		fault("kind", "the format %s requires the kind bill", m.Format)
	}
	if m.Kind == Bill && !m.Has("account") && len(m.Accounts) > 1 {
		fault("accounts", "without fields.account, name exactly one ledger account")
	}
}

// DayOfCopy is DayOf for a file that an operator names. It also accepts a compressed copy or a workbook of a matching file.
func (m *Mapping) DayOfCopy(name string) (day string, part int, err error) {
	extension := strings.ToLower(filepath.Ext(name))
	stem := strings.TrimSuffix(name, filepath.Ext(name))
	names := []string{name, stem + extension}
	if extension == ".gz" || extension == ".zip" || extension == ".xlsx" {
		names = append(names, stem, stem+".csv", stem+".CSV")
		for _, inner := range bankExtensions[m.Format] {
			names = append(names, stem+inner)
		}
	}
	for _, n := range names {
		if m.name.MatchString(n) {
			return m.DayOf(n)
		}
	}
	return m.DayOf(name)
}

// translate looks up a channel's word, ignoring letter case. A key that ends in * matches by prefix; the longest key wins.
func translate(words map[string]string, word []byte) string {
	if meaning, ok := words[string(word)]; ok {
		return meaning
	}
	lower, best, meanings := strings.ToLower(string(word)), -1, ""
	for key, meaning := range words {
		prefix, wild := strings.CutSuffix(strings.ToLower(key), "*")
		rank := 2 * len(prefix)
		if !wild {
			rank++
		}
		if prefix != lower && (!wild || !strings.HasPrefix(lower, prefix)) {
			continue
		}
		switch cmp.Compare(rank, best) {
		case 1:
			best, meanings = rank, meaning
		case 0:
			if meaning != meanings { // keys that differ only in case disagree
				meanings = ""
			}
		}
	}
	return meanings
}

func stateNamed(name string) State {
	switch name {
	case "paid":
		return Paid
	case "failed":
		return Failed
	case "open":
		return Open
	}
	return None
}
