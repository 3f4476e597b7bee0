package channelfile

import (
	"archive/zip"
	"cmp"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
)

// maxWorkbookBytes limits the unpacked sheets and strings of a workbook.
const maxWorkbookBytes = 128 << 20

// sheetInfo marks content that came from a workbook, where amounts and times are floating-point numbers.
type sheetInfo struct{ date1904 bool }

// readSheet converts a worksheet to CSV with one line per row.
func (m *Mapping) readSheet(c *content, archive *zip.Reader, packed int64) (io.Reader, error) {
	if m.Format != "csv" {
		return nil, fmt.Errorf("the file is an xlsx workbook, but the mapping's format is %s", m.Format)
	}
	limit := min(maxWorkbookBytes, m.maxFileBytes(), max(freeExpansion, packed*maxExpansion))
	shared, err := c.spool()
	if err != nil {
		return nil, err
	}
	book := &xlsxFile{archive: archive, left: limit, shared: shared}
	if err := book.readIndex(); err != nil {
		return nil, fmt.Errorf("the xlsx workbook cannot be read: %w", err)
	}
	c.sheet, c.transcoded = &sheetInfo{book.date1904}, true
	sheets := book.sheets
	if m.Sheet != "" {
		if !slices.Contains(sheets, m.Sheet) {
			return nil, fmt.Errorf("sheet: the workbook has no sheet %q, only %q", m.Sheet, sheets)
		}
		sheets = []string{m.Sheet}
	}
	out, err := c.spool()
	if err != nil {
		return nil, err
	}
	var used []string
	var start, size, end int64
	var untitled error
	for _, name := range sheets {
		n, err := writeSheet(book, name, out, limit-end)
		if err != nil {
			return nil, fmt.Errorf("xlsx sheet %q: %w", name, err)
		}
		end += n
		if n == 0 {
			continue
		}
		if m.OwnOrders { // a statement's other sheets are never skipped, because they may continue it
			probe := &reader{m: m, in: &content{sheet: c.sheet, transcoded: true}}
			probe.in.from(io.NewSectionReader(out, end-n, n))
			if err := probe.detect(); errors.As(err, new(*MissingTitlesError)) { // reading the sheet repeats other errors
				untitled = cmp.Or(untitled, fmt.Errorf("xlsx sheet %q: %w", name, err))
				continue
			}
		}
		used = append(used, name)
		start, size = end-n, n
		if len(used) > 1 {
			return nil, fmt.Errorf("sheet: the workbook has data in the sheets %q; name one in the mapping", used)
		}
	}
	if len(used) == 0 && untitled != nil {
		return nil, untitled
	}
	return io.NewSectionReader(out, start, size), nil
}

// writeSheet returns the number of bytes written, which is 0 for an empty sheet.
func writeSheet(book *xlsxFile, name string, out io.Writer, limit int64) (size int64, err error) {
	var text strings.Builder
	w := csv.NewWriter(&text)
	previous, width := 0, 0
	err = book.rows(name, func(number int, cells []string) error {
		width = max(width, len(cells)) // a workbook omits a row's trailing empty cells
		text.Reset()
		text.WriteString(strings.Repeat("\n", number-previous-1))
		previous = number
		if err := w.WriteAll([][]string{append(cells, make([]string, width-len(cells))...)}); err != nil {
			return err
		}
		size += int64(text.Len())
		if size > limit {
			return fmt.Errorf("it exceeds the limit of %d bytes; export it as CSV", limit)
		}
		_, err := io.WriteString(out, text.String())
		return err
	})
	return size, err
}

// sheetNumber rounds a stored number such as 8.9900000000000002 to the 15 digits that a spreadsheet keeps.
func sheetNumber(v []byte) []byte {
	f, err := strconv.ParseFloat(string(v), 64)
	if err != nil || len(v) <= 15 || !strings.Contains(string(v), ".") {
		return v
	}
	return strconv.AppendFloat(nil, f, 'g', 15, 64)
}
