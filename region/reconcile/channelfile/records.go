package channelfile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
)

// next returns the next record without its line ending. The bytes are valid until the following call.
// A quoted cell may span lines; r.n is the number of the record's first line.
func (r *reader) next() ([]byte, error) {
	r.at, r.n, r.extraLines = r.end, r.n+1+r.extraLines, 0
	window, err := r.in.peek(lineMax + 2)
	if err != nil {
		return nil, err
	}
	if len(window) == 0 {
		return nil, io.EOF
	}
	end := r.lineEnd(window, 0)
	if r.quoting() && bytes.IndexByte(window[:end], '"') >= 0 {
		end = r.recordEnd(window, end)
		r.extraLines = int64(bytes.Count(window[:end], []byte{r.eol}))
	}
	text := bytes.TrimRight(window[:end], "\r\n")
	if end > lineMax+1 || len(text) > lineMax {
		return nil, fmt.Errorf("it has more than %d bytes", lineMax)
	}
	r.unterminated = end == len(window)
	n, err := r.in.Discard(min(end+1, len(window)))
	r.end += int64(n)
	if r.at == 0 {
		text = bytes.TrimPrefix(text, []byte(bom))
	}
	return text, err
}

func (r *reader) lineEnd(window []byte, from int) int {
	if i := bytes.IndexByte(window[from:], r.eol); i >= 0 {
		return from + i
	}
	return len(window)
}

func (r *reader) quoting() bool { return r.m.Format == "csv" && len(r.comma) == 1 }

// recordEnd extends a line over quoted line breaks. A quote that never closes properly leaves the line as it is.
func (r *reader) recordEnd(window []byte, end int) int {
	for at := 0; at < end; {
		if window[at] == '"' {
			if n := quotedCell(window[at:], r.comma[0]); n > 0 {
				if at += n; at > end {
					end = r.lineEnd(window, at)
				}
			}
		}
		i := bytes.IndexByte(window[at:end], r.comma[0])
		if i < 0 {
			break
		}
		at += i + 1
	}
	return end
}

// quotedCell returns the length of the quoted cell that starts text, including spaces after it.
// It returns -1 if the quote never closes, and 0 if other text follows the closing quote.
func quotedCell(text []byte, comma byte) int {
	for at := 1; ; at++ {
		i := bytes.IndexByte(text[at:], '"')
		if i < 0 {
			return -1
		}
		if at += i + 1; at < len(text) && text[at] == '"' {
			continue
		}
		for at < len(text) && text[at] != comma && (text[at] == ' ' || text[at] == '\t') {
			at++
		}
		if at == len(text) || text[at] == comma || text[at] == '\r' || text[at] == '\n' {
			return at
		}
		return 0
	}
}

// split cuts a record into r.fields. Unlike encoding/csv with LazyQuotes, a stray quote never swallows the cells after it.
func (r *reader) split(text []byte) error {
	r.fields, r.joint = r.fields[:0], r.m.Comma
	if r.m.Format == "fixed" {
		r.fields = append(r.fields, text)
		return nil
	}
	if len(r.comma) > 1 && !r.resaved(text) {
		if r.m.marksValues() {
			text = bytes.TrimRight(text, r.comma[:1]) // a spreadsheet pads short rows
		}
		r.fields = append(r.fields, bytes.Split(text, []byte(r.comma))...)
		return nil
	}
	if r.m.marksValues() {
		r.joint = r.joint[:1]
	}
	comma, quotes := r.comma[0], bytes.IndexByte(text, '"') >= 0
	for {
		cell, n := text, 0
		if quotes {
			cell = bytes.TrimPrefix(bytes.TrimLeft(text, " "), []byte("=")) // ="007" keeps zeros in a spreadsheet
			if len(cell) > 0 && cell[0] == '"' {
				if n = quotedCell(cell, comma); n < 0 {
					return errors.New("quotes: a quoted cell is never closed")
				}
			}
		}
		if n > 0 {
			inner := bytes.TrimRight(cell[:n], " \t")
			if inner = inner[1 : len(inner)-1]; bytes.IndexByte(inner, '"') >= 0 {
				inner = bytes.ReplaceAll(inner, []byte(`""`), []byte(`"`))
			}
			r.fields, text = append(r.fields, inner), cell[n:]
		} else {
			if n = bytes.IndexByte(text, comma); n < 0 {
				n = len(text)
			}
			r.fields, text = append(r.fields, text[:n]), text[n:]
		}
		if len(text) == 0 {
			return nil
		}
		text = text[1:]
	}
}

// marksValues reports whether the separator is one character plus a mark that starts each value, as in WeChat Pay's bills.
func (m *Mapping) marksValues() bool { return len(m.Comma) > 1 && m.Comma[1:] == m.Trim }

// resaved reports whether a spreadsheet has put quotes around marked values.
func (r *reader) resaved(text []byte) bool {
	return r.m.marksValues() && (bytes.HasPrefix(text, []byte(`"`)) || bytes.Contains(text, []byte(r.comma[:1]+`"`+r.m.Trim)))
}

// blank reports whether a record has only spaces, separators, empty quotes or an end-of-file mark.
func (r *reader) blank(text []byte) bool {
	for _, c := range text {
		if c != ' ' && c != '\t' && c != '"' && c != 0x1a && c != r.comma[0] {
			return false
		}
	}
	return true
}

// plain returns a record as the mapping expects it: without quotes or padding, and with the mapping's separator.
// It returns nil if the record already looks like that.
func (r *reader) plain(text []byte) []byte {
	if r.m.Format != "csv" || len(text) == 0 || text[0] != '"' && text[0] != ' ' && text[len(text)-1] != r.comma[0] && r.comma == r.m.Comma || r.split(text) != nil {
		return nil
	}
	for i := range r.fields {
		r.fields[i] = bytes.TrimSpace(r.fields[i])
	}
	return bytes.Join(r.fields[:r.usedCells()], []byte(r.joint))
}

// usedCells is the number of cells up to the last one that is not empty.
func (r *reader) usedCells() int {
	n := len(r.fields)
	for n > 0 && len(bytes.TrimSpace(r.fields[n-1])) == 0 {
		n--
	}
	return n
}
