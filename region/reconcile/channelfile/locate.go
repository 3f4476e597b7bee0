package channelfile

import (
	"errors"
	"io"
	"slices"
	"strings"
)

// LinesAt reads a file once and passes each readable line at one of the offsets to found, with its text.
// Offsets are those that Read reported. day is the file's day (yyyymmdd), or empty.
func (m *Mapping) LinesAt(file io.Reader, day string, offsets []int64, found func(l Line, raw string)) (err error) {
	offsets = slices.Compact(slices.Sorted(slices.Values(offsets)))
	r, err := m.open(file, day)
	defer func() { err = errors.Join(err, r.in.close()) }()
	if err != nil {
		return err
	}
	if m.isBank() {
		r.bad = func(Bad) error { return nil }
		r.each = func(l *Line) error {
			if _, ok := slices.BinarySearch(offsets, l.Offset); ok {
				found(*l, strings.ToValidUTF8(r.raw, "\ufffd"))
			}
			return nil
		}
		return r.readBank()
	}
	if err := r.detect(); err != nil {
		return err
	}
	for _, offset := range offsets {
		if offset < r.end {
			continue
		}
		if _, err := r.in.Discard(int(offset - r.end)); err != nil {
			return err
		}
		r.end = offset
		text, err := r.next()
		if err != nil {
			return err
		}
		text = r.uncut(text)
		if l := (Line{Offset: offset}); r.line(text, &l) == nil {
			found(l, strings.ToValidUTF8(string(r.readable(text)), "\ufffd"))
		}
	}
	return nil
}
