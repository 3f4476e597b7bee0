// Package channelfile reads what a payment channel sends at the end of a day: CSV and fixed-width files that a small mapping
// file describes, checked by control totals and signature, fetched from a directory, over HTTP or over SFTP.
//
// The law it keeps: a file is taken whole or not at all. A line that cannot be read is given with its number and its text and
// never dropped; a file whose signature or totals are wrong gives nothing. Memory does not grow with the file.
//
// It is tested with files of each kind and each fault, with an SFTP server on the loopback, and by fuzzing the line reader.
package channelfile

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"
	_ "time/tzdata" // a channel's zone is known on a machine that has none

	"golang.org/x/text/encoding"
	"gopkg.in/yaml.v3"
)

// Kind of a reconciliation, as payment companies run them.
type Kind string

const (
	// Business compares state and amount order by order.
	Business Kind = "business"
	// Funds compares settled sums of a period; the file has no state.
	Funds Kind = "funds"
	// Bill compares an account's statement with the ledger's entries.
	Bill Kind = "bill"
)

// Mapping describes a channel's files of one kind.
type Mapping struct {
	// Channel is what payments name as theirs.
	Channel string `yaml:"channel"`
	// OnlyChannel says that there is no other: payments that name no channel are this one's.
	OnlyChannel bool `yaml:"only_channel"`
	Kind        Kind `yaml:"kind"`
	// Format is csv or fixed; Comma separates the fields of a csv and defaults to a comma. One of several characters separates texts
	// in which a quote is a character like any other.
	Format string `yaml:"format"`
	Comma  string `yaml:"comma"`
	// Trim has characters that stand around values and are none of theirs, as spaces are.
	Trim string `yaml:"trim"`
	// Encoding is utf-8 or gb18030, which GBK and GB2312 are part of. Defaults to utf-8.
	Encoding string `yaml:"encoding"`
	// Header and Trailer are lines at the file's ends that hold no order; Footer stands for a Trailer of several lines.
	Header  *Frame  `yaml:"header"`
	Trailer *Frame  `yaml:"trailer"`
	Footer  []Frame `yaml:"footer"`
	// Skip is how many lines the file begins with that say nothing, such as column titles.
	Skip   int              `yaml:"skip"`
	Fields map[string]Field `yaml:"fields"`
	// States translates the channel's words: to paid, failed or open.
	States map[string]string `yaml:"states"`
	// Amount is minor (an integer of minor units) or decimal (with up to Decimals places), or major (with the places of its currency).
	Amount   string `yaml:"amount"`
	Decimals *int   `yaml:"decimals"`
	// Currency stands for a file that has no such field.
	Currency string `yaml:"currency"`
	// Time is Go's layout of the time field, in Zone. Defaults to RFC 3339.
	Time string `yaml:"time"`
	Zone string `yaml:"zone"`
	// DayCut is when the channel's day ends, HH:MM in Zone; a header field named cut wins. A day cut of 22:00 closes the day
	// that it falls on. Straddle is how long before the cut the other side may still be in the next day's file. Defaults to 30m:
	// with none, an order whose two sides stand a second before the cut and a second behind it would be taken for long.
	DayCut   string        `yaml:"day_cut"`
	Straddle time.Duration `yaml:"straddle"`
	// RefundWithin is how long after a refund of ours the channel may have it in its file. Defaults to the next day's file.
	RefundWithin time.Duration `yaml:"refund_within"`
	// NoFile says which days have no file; the next one is of them too.
	NoFile NoFile `yaml:"no_file"`
	// Parts is how many files make a day. Defaults to 1.
	Parts int `yaml:"parts"`
	// Name is a regular expression that a file's name matches, with groups day (yyyymmdd) and, of several parts, part.
	Name string `yaml:"name"`
	// BadLinesMax is how many lines may be unreadable before the whole file is refused. Defaults to 1000.
	BadLinesMax int `yaml:"bad_lines_max"`
	// LongsMax is how many payments that the file lacks may go back before a person has looked, however many there are. Defaults to 100.
	LongsMax  int       `yaml:"longs_max"`
	Signature Signature `yaml:"signature"`
	Source    Source    `yaml:"source"`
	// Accounts are the ledger's accounts whose statements a bill holds, or whose entries come to the sums of funds.
	Accounts []string `yaml:"accounts"`

	// Totals is none for files without control totals. Nothing is then refunded automatically.
	Totals string `yaml:"totals"`
	// Summary describes lines anywhere in the file whose totals add up, such as one line per currency.
	Summary *Frame `yaml:"summary"`
	// Ignore lists the beginnings of lines that are neither orders nor counted in the totals.
	Ignore []string `yaml:"ignore"`
	// RefundStates translates the field refund_state, and Directions the field direction.
	RefundStates map[string]string `yaml:"refund_states"`
	Directions   map[string]string `yaml:"directions"`
	// StatementAccount is our account at the channel or bank. Another account's file is refused.
	StatementAccount string `yaml:"statement_account"`
	// NameDate is the Go layout of the group day in Name. Defaults to 20060102.
	NameDate string `yaml:"name_date"`
	// Member is a regular expression that selects the statement in a zip archive. Sheet names a worksheet.
	Member string `yaml:"member"`
	Sheet  string `yaml:"sheet"`
	// MaxFileBytes limits downloads and unpacked files. Defaults to 4 GiB.
	MaxFileBytes int64 `yaml:"max_file_bytes"`
	// MT940Reference is owner to ignore the end-to-end id in :86:. Defaults to end_to_end.
	MT940Reference string `yaml:"mt940_reference"`
	// Query makes reconciliation ask the channel before each refund. Refunds is manual to open cases instead of refunding.
	Query   *Query `yaml:"query"`
	Refunds string `yaml:"refunds"`
	// OwnOrders marks an export of our orders. Each row must then be an order or refund, but may be free of charge or have only a date.
	OwnOrders bool `yaml:"-"`

	decoder    encoding.Encoding // nil is UTF-8
	memberName *regexp.Regexp

	zone *time.Location
	name *regexp.Regexp
	cut  time.Duration
	ends []Frame // the trailer, or the footer

	zoneAssumed, cutAssumed, extraDocument bool // see Warnings
}

// Field is where a value stands: the column of a csv, from 1, or the first byte, from 1, and the width of a fixed line.
type Field struct {
	Column int `yaml:"column"`
	From   int `yaml:"from"`
	Width  int `yaml:"width"`
	// None is what stands there for nothing.
	None string `yaml:"none"`
	// Title finds the column by its title. Column then applies only to files without a title row.
	Title string `yaml:"title"`
	// Optional allows the title to be absent.
	Optional bool `yaml:"optional"`
}

// Signature says how a file is signed: a detached signature in a file of the same name and .sig, hexadecimal or base64.
type Signature struct {
	// Type is hmac-sha256, ed25519 or none.
	Type string `yaml:"type"`
	// KeyFile holds the shared secret, or the channel's public key (PEM, or 32 bytes in hexadecimal or base64).
	KeyFile string `yaml:"key_file"`
}

// Source is where files are fetched from.
type Source struct {
	// URL is a directory, https://… with {day} for yyyymmdd and {part}, or sftp://user@host:port/directory.
	URL string `yaml:"url"`
	// KeyFile is the private key of an sftp user; KnownHosts holds the host's key, which is always checked.
	KeyFile    string `yaml:"key_file"`
	KnownHosts string `yaml:"known_hosts"`
	// TokenFile holds the bearer token of an http source.
	TokenFile string `yaml:"token_file"`

	within time.Duration // how long a fetch may take; 0, as everywhere but in tests, is fetchMost
}

// fieldsOf are the fields that a kind has; those with a ! must be mapped.
var fieldsOf = map[Kind][]string{
	Business: {"payment", "merchant", "order_no", "refund", "state!", "refund_state", "statement_account", "currency", "amount!", "refund_amount", "net_currency", "net_credit", "net_debit", "order_currency", "order_amount", "total", "direction", "zone", "time!"},
	Funds:    {"merchant", "statement_account", "currency", "amount!", "count"},
	Bill:     {"account", "transfer!", "direction", "statement_account", "currency", "amount!", "debit_amount", "zone", "time!"},
}

// LoadMapping reads a mapping file. An error names the field and what belongs there.
func LoadMapping(path string) (*Mapping, error) {
	raw, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	m := &Mapping{}
	dec := yaml.NewDecoder(bytes.NewReader(raw))
	dec.KnownFields(true)
	if err := dec.Decode(m); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	for {
		var extra any
		err := dec.Decode(&extra)
		m.extraDocument = m.extraDocument || extra != nil || err != nil && !errors.Is(err, io.EOF)
		if err != nil {
			break
		}
	}
	if err := m.Check(); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return m, nil
}

var channelName = regexp.MustCompile(`^[a-z0-9][a-z0-9_-]{0,31}$`)

// Check completes a mapping with its defaults; every fault is named.
func (m *Mapping) Check() error {
	var faults []error
	fault := func(field, format string, args ...any) {
		faults = append(faults, fmt.Errorf("%s: "+format, append([]any{field}, args...)...))
	}
	if !channelName.MatchString(m.Channel) {
		fault("channel", "%q: use lowercase letters, digits, - and _", m.Channel)
	}
	if fieldsOf[m.Kind] == nil {
		fault("kind", "%q: use business, funds or bill", m.Kind)
	}
	m.defaults()
	if m.Format != "csv" && m.Format != "fixed" && !m.isBank() {
		fault("format", "%q: use csv (which also reads xlsx), fixed, camt053 or mt940", m.Format)
	}
	if len(m.Comma) > 4 || strings.ContainsAny(m.Comma, "\"\r\n") {
		fault("comma", "%q: use one to four bytes without quotes or line breaks", m.Comma)
	}
	if !m.wholeAmounts() && m.Amount != "decimal" && m.Amount != "major" {
		fault("amount", "%q: use minor, hundredths, decimal or major", m.Amount)
	}
	if *m.Decimals < 0 || *m.Decimals > 4 {
		fault("decimals", "%d: 0 to 4 are possible", *m.Decimals)
	}
	var err error
	if m.zone, err = time.LoadLocation(m.Zone); err != nil {
		fault("zone", "%w: use a name such as Asia/Shanghai", err)
	}
	if at, err := time.Parse("15:04", m.DayCut); err != nil {
		fault("day_cut", "%q: use a time such as 22:00", m.DayCut)
	} else {
		m.cut = time.Duration(at.Hour())*time.Hour + time.Duration(at.Minute())*time.Minute
	}
	if m.Straddle < time.Second || m.Straddle > 12*time.Hour {
		fault("straddle", "%s: 1s to 12h are possible", m.Straddle)
	}
	if m.RefundWithin < 0 || m.RefundWithin > 60*24*time.Hour {
		fault("refund_within", "%s: up to 1440h are possible", m.RefundWithin)
	}
	if m.name, err = regexp.Compile(m.Name); err != nil || m.name.SubexpIndex("day") < 0 || m.Parts > 1 && m.name.SubexpIndex("part") < 0 {
		fault("name", "%q: use a regular expression with the group (?P<day>\\d{8}) and, for several parts, (?P<part>\\d+)", m.Name)
	}
	if !slices.Contains([]string{"none", "hmac-sha256", "ed25519"}, m.Signature.Type) {
		fault("signature.type", "%q: use hmac-sha256, ed25519 or none", m.Signature.Type)
	} else if m.Signature.Type != "none" && m.Signature.KeyFile == "" {
		fault("signature.key_file", "name the file with the channel's key")
	}
	if m.Kind != Business && len(m.Accounts) == 0 && m.Kind != "" {
		fault("accounts", "list the ledger accounts that the statement covers")
	}
	m.NoFile.check(fault)
	m.checkOptions(fault)
	m.checkQuery(fault)
	if !m.isBank() {
		m.checkFields(fault)
	}
	return errors.Join(faults...)
}

// Has says whether the file's lines have a field.
func (m *Mapping) Has(field string) bool {
	_, ok := m.Fields[field]
	return ok
}

// defaults fills what was left out. Signature has none: that a file comes unsigned is to be said.
func (m *Mapping) defaults() {
	set := func(s *string, v string) {
		if *s == "" {
			*s = v
		}
	}
	m.zoneAssumed = m.Zone == "" || m.zoneAssumed && m.Zone == "UTC"
	m.cutAssumed = m.DayCut == "" || m.cutAssumed && m.DayCut == "22:00"
	set(&m.Comma, ",")
	set(&m.Encoding, "utf-8")
	set(&m.Amount, "minor")
	set(&m.Time, time.RFC3339)
	set(&m.Zone, "UTC")
	set(&m.DayCut, "22:00")
	if m.Decimals == nil {
		two := 2
		m.Decimals = &two
	}
	if m.Straddle == 0 {
		m.Straddle = 30 * time.Minute
	}
	if m.Parts == 0 {
		m.Parts = 1
	}
	if m.BadLinesMax == 0 {
		m.BadLinesMax = 1000
	}
	if m.LongsMax == 0 {
		m.LongsMax = 100
	}
}

func (m *Mapping) checkFields(fault func(field, format string, args ...any)) {
	place := func(name string, f Field) {
		if m.Format == "csv" && (f.Column < 0 || f.Column > 500 || f.Column == 0 && (f.Title == "" || !strings.HasPrefix(name, "fields."))) {
			fault(name, "column: give a number from 1 to 500, or a title for a field of the data rows")
		}
		if f.Optional && (f.Title == "" || slices.Contains(fieldsOf[m.Kind], strings.TrimPrefix(name, "fields.")+"!")) {
			fault(name, "optional: it requires a title and a field that is not mandatory")
		}
		if m.Format == "fixed" && (f.From < 1 || f.Width < 1 || f.From+f.Width > lineMax) {
			fault(name, "set from (the first byte, counted from 1) and width")
		}
	}
	known := map[string]bool{}
	for _, name := range fieldsOf[m.Kind] {
		name, must := strings.CutSuffix(name, "!")
		known[name] = true
		f, ok := m.Fields[name]
		if ok {
			place("fields."+name, f)
		} else if must {
			fault("fields."+name, "it is not mapped")
		}
	}
	for name := range m.Fields {
		if !known[name] && known["amount"] {
			fault("fields."+name, "a file of the kind %s has no such field; it has %s", m.Kind, strings.ReplaceAll(strings.Join(fieldsOf[m.Kind], ", "), "!", ""))
		}
	}
	if _, ok := m.Fields["payment"]; m.Kind == Business && !ok && (m.Fields["merchant"] == Field{} || m.Fields["order_no"] == Field{}) {
		fault("fields.payment", "map the payment id, or both merchant and order_no")
	}
	if _, ok := m.Fields["currency"]; !ok && m.Currency == "" {
		fault("currency", "set currency or map fields.currency")
	}
	for word, state := range m.States {
		if stateNamed(state) == None && typesByMeaning[state] == Ordinary && state != "ignore" {
			fault("states."+word, "%q: use paid, failed, open, refund, refund_failed, dispute, fee, other or ignore", state)
		}
	}
	if m.Kind == Business && len(m.States) == 0 {
		fault("states", "map the channel's status words to paid, failed or open")
	}
	m.checkFrames(place, fault)
}

// MorePartsError says that a file's name is of a day of which there are more files than the mapping expects: without it, its orders would be
// missed.
type MorePartsError struct {
	Name        string
	Part, Parts int
}

func (e *MorePartsError) Error() string {
	return fmt.Sprintf("parts: %s is part %d of its day, and the mapping says that %d make one; raise parts in the mapping", e.Name, e.Part, e.Parts)
}

// DayOf gives the day and the part that a file's name says; both also with a *MorePartsError.
func (m *Mapping) DayOf(name string) (day string, part int, err error) {
	g := m.name.FindStringSubmatch(name)
	if g == nil {
		return "", 0, fmt.Errorf("name: %q does not match %q", name, m.Name)
	}
	day = g[m.name.SubexpIndex("day")]
	date, err := time.Parse(cmp.Or(m.NameDate, dayLayout), day)
	if err != nil {
		return "", 0, fmt.Errorf("name: %q: %q is not a date in the layout %s (name_date)", name, day, cmp.Or(m.NameDate, dayLayout))
	}
	day = date.Format(dayLayout)
	part = 1
	if i := m.name.SubexpIndex("part"); i >= 0 {
		if _, err := fmt.Sscanf(g[i], "%d", &part); err != nil || part < 1 {
			return "", 0, fmt.Errorf("name: %q: part %q of %d", name, g[i], m.Parts)
		}
		if part > m.Parts {
			return day, part, &MorePartsError{name, part, m.Parts}
		}
	}
	return day, part, nil
}

// CutOf is when a day (yyyymmdd) ends, unless its file says otherwise.
func (m *Mapping) CutOf(day string) (time.Time, error) {
	d, err := time.ParseInLocation("20060102", day, m.zone)
	if err != nil {
		return d, fmt.Errorf("day %q: use the form yyyymmdd", day)
	}
	cut := m.cut
	if cut == 0 { // midnight ends the day, it does not begin it
		d = d.AddDate(0, 0, 1)
	}
	return time.Date(d.Year(), d.Month(), d.Day(), int(cut.Hours()), int(cut.Minutes())%60, 0, 0, m.zone), nil
}
