package channelfile

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/simplifiedchinese"
	"golang.org/x/text/unicode/norm"
)

const (
	bom = "\ufeff"
	// The layout is detected from the start of a file.
	sampleBytes = 256 << 10
	sampleLines = 50
)

// layout is how one file was saved, which may differ from its mapping in ways that do not change its meaning.
type layout struct {
	eol      byte
	comma    string
	encoding encoding.Encoding // nil is UTF-8
	columns  []column
	titles   int   // number of column titles, if columns were found by title
	header   int64 // line number of the header frame
	preamble int64 // lines before the first one that may hold data
	// hint is added to errors: it names a likely cause.
	hint string
}

type column struct {
	name string
	Field
}

// MissingTitlesError reports that no line near the start of a file has all the column titles that the mapping requires.
type MissingTitlesError struct {
	Missing []string
	// Found are the cells of the closest line.
	Found []string
}

func (e *MissingTitlesError) Error() string {
	return fmt.Sprintf("columns: the file has no column titled %q; the closest of its first %d lines has %.40q", e.Missing, sampleLines, e.Found[:min(len(e.Found), 40)])
}

// detect works out the layout without consuming any input.
func (r *reader) detect() error {
	m := r.m
	head, err := r.in.peek(sampleBytes)
	if err != nil {
		return err
	}
	r.eol, r.comma = '\n', m.Comma
	count := func(s string) int { return bytes.Count(head, []byte(s)) }
	if count("\r")-count("\r\n")-count("\r\r\n") > count("\n") {
		r.eol = '\r'
	}
	if len(head) == sampleBytes {
		head = head[:bytes.LastIndexByte(head, r.eol)+1]
	}
	r.detectEncoding(head)
	lines := bytes.SplitN(bytes.TrimPrefix(head, []byte(bom)), []byte{r.eol}, sampleLines+1)
	lines = lines[:min(len(lines), sampleLines)]
	for i := range lines {
		lines[i] = r.uncut(bytes.TrimRight(lines[i], "\r\n"))
	}
	for _, name := range fieldsOf[m.Kind] {
		name = strings.TrimSuffix(name, "!")
		if f, ok := m.Fields[name]; ok {
			r.columns = append(r.columns, column{name, f})
		}
	}
	if m.Format == "csv" {
		if err := r.findTitles(lines); err != nil {
			return err
		}
		if r.titles == 0 {
			r.findSeparator(lines)
		}
	}
	if m.Header != nil {
		r.header = 1 + int64(max(0, slices.IndexFunc(lines, func(text []byte) bool { return r.probe().frame("header", m.Header, text) == nil })))
	}
	if r.titles > 0 {
		r.preamble = max(r.preamble, r.header)
		return nil
	}
	r.preamble = r.header + int64(m.Skip)
	for i := r.header; i < min(r.preamble, int64(len(lines))); i++ {
		if r.probe().line(lines[i], &Line{}) == nil {
			r.hint = fmt.Sprintf("line %d looks like data, but the mapping's skip treats it as a title", i+1)
		}
	}
	return nil
}

// probe returns a reader for trying out the layout on a line.
func (r *reader) probe() *reader {
	return &reader{m: r.m, in: r.in, day: r.day, layout: r.layout, said: map[string]int64{}}
}

func (r *reader) detectEncoding(head []byte) {
	valid := utf8.Valid(head)
	switch {
	case r.in.transcoded, bytes.HasPrefix(head, []byte(bom)):
	case r.m.decoder != nil:
		// Text in another encoding is practically never valid UTF-8 with three-byte characters.
		if !valid || r.m.Format == "fixed" || !bytes.ContainsFunc(head, func(c rune) bool { return c >= 0x800 }) {
			r.encoding = r.m.decoder
		}
	case valid:
	case r.m.expectsChinese(decode(simplifiedchinese.GB18030, head)):
		r.encoding = simplifiedchinese.GB18030
	default:
		r.hint = "the file is not valid UTF-8, so check the mapping's encoding"
	}
}

// expectsChinese reports whether text has a Chinese title or footer that the mapping names.
func (m *Mapping) expectsChinese(text []byte) bool {
	var words []string
	for _, f := range m.Fields {
		words = append(words, f.Title)
	}
	for _, fr := range m.ends {
		words = append(words, fr.Begins)
	}
	return slices.ContainsFunc(words, func(w string) bool {
		return strings.ContainsFunc(w, func(c rune) bool { return unicode.Is(unicode.Han, c) }) && bytes.Contains(text, []byte(w))
	})
}

func decode(from encoding.Encoding, text []byte) []byte {
	if from == nil || !slices.ContainsFunc(text, func(c byte) bool { return c >= utf8.RuneSelf }) {
		return text
	}
	out, err := from.NewDecoder().Bytes(text)
	if err != nil {
		return bytes.ToValidUTF8(text, []byte("\ufffd")) // a key with this character makes a bad line
	}
	return out
}

func (r *reader) separators() []string { return []string{r.m.Comma, ",", ";", "\t", "|"} }

// findSeparator keeps the mapping's separator unless only another one yields readable lines.
func (r *reader) findSeparator(lines [][]byte) {
	for _, r.comma = range r.separators() {
		if slices.ContainsFunc(lines, func(text []byte) bool { return r.probe().line(text, &Line{}) == nil }) {
			return
		}
	}
	sample := bytes.Join(lines, nil) // a day without orders
	for _, r.comma = range r.separators() {
		if bytes.Contains(sample, []byte(r.comma)) {
			return
		}
	}
	r.comma = r.m.Comma
}

// foldTitle ignores letter case, character width, spaces, hyphens and underscores.
func foldTitle(title string) string {
	return strings.Map(func(c rune) rune {
		if unicode.IsSpace(c) || c == '_' || c == '-' || c == '\ufeff' {
			return -1
		}
		return unicode.ToLower(c)
	}, norm.NFKC.String(title))
}

// findTitles finds the title row and the separator. Without a title row it falls back to column numbers, if every field has one.
func (r *reader) findTitles(lines [][]byte) error {
	var required []string
	numbered := true
	for _, c := range r.columns {
		if c.Title != "" && !c.Optional {
			required = append(required, c.Title)
		}
		numbered = numbered && c.Column > 0
	}
	if numbered && len(required) == 0 {
		return nil
	}
	closest := &MissingTitlesError{Missing: required}
	for i, text := range lines {
		for _, r.comma = range r.separators() {
			if r.split(text) != nil {
				continue
			}
			var cells, folded []string
			for _, cell := range r.fields {
				cells = append(cells, string(r.bare(cell, Field{})))
				folded = append(folded, foldTitle(cells[len(cells)-1]))
			}
			missing := slices.DeleteFunc(slices.Clone(required), func(title string) bool { return slices.Contains(folded, foldTitle(title)) })
			if len(missing) == 0 {
				r.preamble = int64(i + 1)
				return r.useTitles(folded, lines[i+1:])
			}
			if len(missing) < len(closest.Missing) || len(missing) == len(closest.Missing) && len(cells) > len(closest.Found) {
				closest = &MissingTitlesError{missing, cells}
			}
		}
	}
	if r.comma = r.m.Comma; numbered && len(closest.Missing) == len(required) {
		return nil
	}
	return closest
}

func (r *reader) useTitles(titles []string, data [][]byte) error {
	marked := slices.ContainsFunc(data, func(text []byte) bool { return bytes.Contains(text, []byte(r.m.Comma)) })
	if r.titles = len(titles); r.m.marksValues() && r.comma == r.m.Comma[:1] && marked && r.in.sheet == nil {
		r.comma = r.m.Comma // titles carry no mark
	}
	for i := range r.columns {
		c := &r.columns[i]
		if c.Title == "" {
			continue
		}
		title := foldTitle(c.Title)
		if c.Column = 1 + slices.Index(titles, title); c.Column > 0 && slices.Contains(titles[c.Column:], title) {
			return fmt.Errorf("columns: line %d has two columns titled %q", r.preamble, c.Title)
		}
	}
	r.columns = slices.DeleteFunc(r.columns, func(c column) bool { return c.Column == 0 })
	return nil
}
