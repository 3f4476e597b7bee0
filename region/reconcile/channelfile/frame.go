package channelfile

import (
	"bytes"
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// This file reads what a file says of itself, in its first line and in its last ones, and holds it against what was counted.

// Frame is a line that holds no order: the text that it begins with and where its fields stand, or an expression that it matches, whose
// groups are the fields.
type Frame struct {
	Begins string           `yaml:"begins"`
	Fields map[string]Field `yaml:"fields"`
	Match  string           `yaml:"match"`

	match *regexp.Regexp
}

// frameFields are what a frame may say. The refund's are of a file that counts refunds apart: count and sum are without them then.
var frameFields = []string{"count", "sum", "refund_count", "refund_sum", "credit_sum", "debit_sum", "day", "cut", "opening", "closing"}

func (m *Mapping) checkFrames(place func(string, Field), fault func(field, format string, args ...any)) {
	m.ends = m.Footer
	if m.Trailer != nil {
		m.ends = []Frame{*m.Trailer}
		if len(m.Footer) > 0 {
			fault("footer", "use either trailer or footer")
		}
	}
	totals := map[string]bool{}
	check := func(where string, fr *Frame) {
		var names []string
		for name, f := range fr.Fields {
			names = append(names, name)
			place(where+".fields."+name, f)
		}
		if fr.Match != "" {
			var err error
			if fr.match, err = regexp.Compile(fr.Match); err != nil || len(fr.Fields) > 0 || fr.Begins != "" {
				fault(where+".match", "%q: use a valid regular expression, without begins or fields (%v)", fr.Match, err)
				return
			}
			names = slices.DeleteFunc(slices.Clone(fr.match.SubexpNames()), func(name string) bool { return name == "" })
		}
		for _, name := range names {
			totals[name] = true
			if !slices.Contains(frameFields, name) {
				fault(where+".fields."+name, "%s are possible", strings.Join(frameFields, ", "))
			}
		}
	}
	if m.Header != nil {
		check("header", m.Header)
	}
	if m.Summary != nil {
		if check("summary", m.Summary); m.Summary.Begins == "" && m.Summary.Match == "" {
			fault("summary", "set begins or match")
		}
	}
	if slices.Contains(m.Ignore, "") {
		fault("ignore", "an empty text would ignore every line")
	}
	for i := range m.ends {
		where := "trailer"
		if m.Trailer == nil {
			where = fmt.Sprintf("footer.%d", i+1)
			if fr := m.ends[i]; fr.Begins == "" && fr.Match == "" {
				fault(where, "set begins or match")
			}
		}
		check(where, &m.ends[i])
	}
	if summed := totals["sum"] || totals["credit_sum"] && totals["debit_sum"]; m.Totals != "none" && (!totals["count"] || !summed) {
		fault("trailer", "map the control totals count and sum, which reveal an incomplete file; if the file has none, set totals: none")
	}
}

// Says says whether the file's first or last lines have a field.
func (m *Mapping) Says(field string) bool {
	says := func(fr *Frame) bool {
		_, ok := fr.Fields[field]
		return ok || fr.match != nil && fr.match.SubexpIndex(field) >= 0
	}
	return m.Header != nil && says(m.Header) || m.Summary != nil && says(m.Summary) || slices.ContainsFunc(m.ends, func(fr Frame) bool { return says(&fr) })
}

// fits says whether a line looks like this one.
func (fr *Frame) fits(text []byte) bool {
	if fr.match != nil {
		return fr.match.Match(text)
	}
	return len(text) >= len(fr.Begins) && bytes.EqualFold(text[:len(fr.Begins)], []byte(fr.Begins))
}

// fits also recognises a frame that was saved with quotes, padding or another separator.
func (r *reader) fits(fr *Frame, text []byte) bool {
	if fr.fits(r.readable(text)) {
		return true
	}
	plain := r.plain(text)
	return plain != nil && fr.fits(plain)
}

func (fr *Frame) String() string {
	if fr.match != nil {
		return fmt.Sprintf("matches %q", fr.Match)
	}
	return fmt.Sprintf("begins with %q", fr.Begins)
}

// uncut is a line as its fields are cut out of it. Those of a fixed one are counted in the file's own bytes, and decoded one by one.
func (r *reader) uncut(text []byte) []byte {
	if r.m.Format == "fixed" {
		return text
	}
	return decode(r.encoding, text)
}

// readable is an uncut line as UTF-8.
func (r *reader) readable(text []byte) []byte {
	if r.m.Format == "fixed" {
		return decode(r.encoding, text)
	}
	return text
}

// kept is a line that is judged when it is known what follows.
type kept struct {
	n, at int64
	text  []byte
}

// follow takes a line that may be one of the file's last ones, and is that if only the others of them follow: an order whose merchant
// is named as the trailer begins is an order.
func (r *reader) follow(text []byte, n, at int64) error {
	for {
		i := len(r.ends)
		if i < len(r.m.ends) && r.fits(&r.m.ends[i], text) {
			if i < cap(r.ends) {
				r.ends = r.ends[:i+1]
			} else {
				r.ends = append(r.ends, kept{})
			}
			r.ends[i] = kept{n: n, at: at, text: append(r.ends[i].text[:0], text...)}
			return nil
		}
		if i == 0 {
			return r.order(text, n, at)
		}
		if err := r.went(); err != nil {
			return err
		}
	}
}

// went takes the first line that was kept as the order that it is, and looks at the others anew.
func (r *reader) went() error {
	was := r.ends
	r.ends, r.spare = r.spare[:0], nil
	for i, k := range was {
		take := r.follow
		if i == 0 {
			take = r.order
		}
		if err := take(k.text, k.n, k.at); err != nil {
			return err
		}
	}
	r.spare = was
	return nil
}

// closed reads the file's last lines.
func (r *reader) closed() error {
	if i := len(r.ends); i < len(r.m.ends) {
		return fmt.Errorf("%w: trailer: the file ends without the line that %s: the file is truncated, or has extra lines at its end", ErrTotals, &r.m.ends[i])
	}
	for i, k := range r.ends {
		if err := r.frame("trailer", &r.m.ends[i], k.text); err != nil {
			return fmt.Errorf("line %d, of the last ones: %w", k.n, err)
		}
	}
	return nil
}

// frame reads a header or trailer; a wrong one voids the file.
func (r *reader) frame(name string, fr *Frame, text []byte) error {
	shown := r.readable(text)
	if !fr.fits(shown) {
		shown = r.plain(text)
	}
	if !fr.fits(shown) {
		return fmt.Errorf("%s: line %d is not one that %s", name, r.n, fr)
	}
	if fr.match != nil {
		found := fr.match.FindSubmatch(shown)
		for i, field := range fr.match.SubexpNames() {
			if field == "" {
				continue
			}
			if err := r.says(fr, field, found[i]); err != nil {
				return fmt.Errorf("%s.%s: %w", name, field, err)
			}
		}
		return nil
	}
	if err := r.split(text); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	for field, place := range fr.Fields {
		v, err := r.field(place)
		if err == nil && name == "trailer" && r.cutOff(field, v, text) {
			err = fmt.Errorf("%w: the file ends in the middle of the amount %q", ErrTotals, v)
		}
		if err == nil {
			err = r.says(fr, field, v)
		}
		if err != nil {
			return fmt.Errorf("%s.%s: %w", name, field, err)
		}
	}
	return nil
}

// cutOff reports whether an amount ends the file and lacks both decimal places and a line ending.
func (r *reader) cutOff(field string, v, text []byte) bool {
	if !r.unterminated || r.m.Amount != "decimal" || !strings.HasSuffix(field, "sum") || !bytes.HasSuffix(text, v) {
		return false
	}
	point := bytes.LastIndexAny(v, ".,")
	return *r.m.Decimals > 0 && (point < 0 || len(v)-point-1 < *r.m.Decimals)
}

// says notes what the file says of itself.
func (r *reader) says(fr *Frame, field string, v []byte) (err error) {
	var before, n int64
	if fr == r.m.Summary { // its lines add up
		before = r.said[field]
	}
	switch field {
	case "day":
		r.totals.Day = strings.ReplaceAll(string(v), "-", "")
	case "cut":
		r.totals.CutMS, err = r.time(v, r.m.zone)
	case "count", "refund_count":
		n, err = scaled(v, 0)
		r.said[field] = before + n
	default:
		if r.m.wholeAmounts() {
			n, err = scaled(v, 0)
		} else {
			n, err = r.minor(v, cmp.Or(r.m.Currency, r.totalsCurrency, r.moneyText))
		}
		r.said[field] = before + n
	}
	return err
}

// check holds what was counted against what the file says. The sum of a file with bad lines cannot be checked: what they hold
// is not known, and a person looks at them anyway.
func (r *reader) check() error {
	if n, ok := r.said["opening"]; ok {
		r.totals.Opening = &n
	}
	if n, ok := r.said["closing"]; ok {
		r.totals.Closing = &n
	}
	if r.m.Totals == "none" {
		return nil
	}
	n, ok := r.said["count"]
	if !ok {
		return fmt.Errorf("%w: count: the file has no line with its totals, so it may be incomplete", ErrTotals)
	}
	if n += r.said["refund_count"]; n != r.totals.Lines+r.ignored {
		return fmt.Errorf("%w: count: the file says %d lines and has %d", ErrTotals, n, r.totals.Lines+r.ignored)
	}
	if r.totals.Bad > 0 {
		return nil
	}
	if n, ok := r.said["refund_count"]; ok && n != r.refunds.count {
		return fmt.Errorf("%w: refund_count: the file says %d refunds and has %d", ErrTotals, n, r.refunds.count)
	}
	refunds, apart := r.said["refund_sum"]
	if apart && refunds != r.refunds.sum {
		return fmt.Errorf("%w: refund_sum: the file says %d minor units, but its refunds add up to %d", ErrTotals, refunds, r.refunds.sum)
	}
	if n, ok := r.said["credit_sum"]; ok && n != r.credits {
		return fmt.Errorf("%w: credit_sum: the file says %d minor units, but its credits add up to %d", ErrTotals, n, r.credits)
	}
	if n, ok := r.said["debit_sum"]; ok && max(n, -n) != r.debits {
		return fmt.Errorf("%w: debit_sum: the file says %d minor units, but its debits add up to %d", ErrTotals, n, r.debits)
	}
	if n := r.said["sum"] + refunds; r.m.Says("sum") && n != r.totals.Sum {
		return fmt.Errorf("%w: sum: the file says %d minor units, but its lines add up to %d", ErrTotals, n, r.totals.Sum)
	}
	opening, ok := r.said["opening"]
	closing, both := r.said["closing"]
	if ok && both && opening+r.totals.Sum != closing {
		return fmt.Errorf("%w: closing: the file says %d, its opening %d and but its lines add up to %d", ErrTotals, closing, opening, opening+r.totals.Sum)
	}
	return nil
}
