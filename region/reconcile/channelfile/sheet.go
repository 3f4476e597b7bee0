package channelfile

import (
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/xuri/excelize/v2"
)

// maxWorkbookBytes limits an unpacked workbook, because parts of it are held in memory.
const maxWorkbookBytes = 128 << 20

// sheetInfo marks content that came from a workbook, where amounts and times are floating-point numbers.
type sheetInfo struct{ date1904 bool }

// readSheet converts a worksheet to CSV with one line per row.
func (m *Mapping) readSheet(c *content, file *io.SectionReader) (_ io.Reader, err error) {
	if m.Format != "csv" {
		return nil, fmt.Errorf("the file is an xlsx workbook, but the mapping's format is %s", m.Format)
	}
	limit := min(maxWorkbookBytes, m.maxFileBytes(), max(freeExpansion, file.Size()*maxExpansion))
	if file.Size() > limit {
		return nil, fmt.Errorf("the xlsx workbook exceeds the limit of %d bytes; export it as CSV", limit)
	}
	book, err := excelize.OpenReader(file, excelize.Options{RawCellValue: true, UnzipSizeLimit: limit, UnzipXMLSizeLimit: min(limit, freeExpansion)})
	if err != nil {
		return nil, fmt.Errorf("the xlsx workbook cannot be read: %w", err)
	}
	defer func() { err = errors.Join(err, book.Close()) }()
	properties, err := book.GetWorkbookProps()
	if err != nil {
		return nil, fmt.Errorf("the xlsx workbook cannot be read: %w", err)
	}
	c.sheet, c.transcoded = &sheetInfo{properties.Date1904 != nil && *properties.Date1904}, true
	sheets := book.GetSheetList()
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
	var size int64
	for _, name := range sheets {
		n, err := writeSheet(book, name, out, limit)
		if err != nil {
			return nil, fmt.Errorf("xlsx sheet %q: %w", name, err)
		}
		if n > 0 {
			used, size = append(used, name), n
		}
		if len(used) > 1 {
			return nil, fmt.Errorf("sheet: the workbook has data in the sheets %q; name one in the mapping", used)
		}
	}
	return io.NewSectionReader(out, 0, size), nil
}

// writeSheet returns the number of bytes written, which is 0 for an empty sheet.
func writeSheet(book *excelize.File, name string, out io.Writer, limit int64) (size int64, err error) {
	rows, err := book.Rows(name)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, rows.Error(), rows.Close()) }()
	var text strings.Builder
	w := csv.NewWriter(&text)
	blank, width := 0, 0
	for rows.Next() {
		cells, err := rows.Columns(excelize.Options{RawCellValue: true})
		if err != nil {
			return 0, err
		}
		if len(cells) == 0 {
			if blank++; blank > excelize.TotalRows {
				return 0, excelize.ErrMaxRows
			}
			continue
		}
		width = max(width, len(cells)) // a workbook omits a row's trailing empty cells
		text.Reset()
		text.WriteString(strings.Repeat("\n", blank))
		if err := w.WriteAll([][]string{append(cells, make([]string, width-len(cells))...)}); err != nil {
			return 0, err
		}
		if blank, size = 0, size+int64(text.Len()); size > limit {
			return 0, fmt.Errorf("it exceeds the limit of %d bytes; export it as CSV", limit)
		}
		if _, err := io.WriteString(out, text.String()); err != nil {
			return 0, err
		}
	}
	return size, nil
}

// sheetNumber rounds a stored number such as 8.9900000000000002 to the 15 digits that a spreadsheet keeps.
func sheetNumber(v []byte) []byte {
	f, err := strconv.ParseFloat(string(v), 64)
	if err != nil || len(v) <= 15 || !strings.Contains(string(v), ".") {
		return v
	}
	return strconv.AppendFloat(nil, f, 'g', 15, 64)
}
