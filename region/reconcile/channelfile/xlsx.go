package channelfile

import (
	"archive/zip"
	"bufio"
	"encoding/xml"
	"errors"
	"fmt"
	"os"
	"path"
	"regexp"
	"strconv"
	"strings"

	"github.com/xuri/excelize/v2"
)

const (
	maxSheets        = 1000
	maxSharedStrings = 8 << 20
	maxWorkbookIndex = 16 << 20 // bytes of the sheet list, and of the list of parts
)

// xlsxFile streams a workbook's cell values. It does not use excelize's reader, which loads styles and strings
// into memory at many times their size.
type xlsxFile struct {
	archive  *zip.Reader
	left     int64 // bytes that may still be unpacked
	date1904 bool
	sheets   []string
	parts    map[string]string // by sheet name
	// Shared string i is at shared[offsets[i]:offsets[i+1]].
	shared  *os.File
	offsets []uint32
}

// xlsxText is plain or formatted text, without its phonetic hints.
type xlsxText struct {
	Plain string   `xml:"t"`
	Runs  []string `xml:"r>t"`
}

var xlsxEscape = regexp.MustCompile(`_x[0-9A-Fa-f]{4}_`)

func (t xlsxText) String() string {
	return xlsxEscape.ReplaceAllStringFunc(t.Plain+strings.Join(t.Runs, ""), func(escape string) string {
		character, err := strconv.Unquote(`"\u` + escape[2:6] + `"`)
		if err != nil { // half of a surrogate pair
			return escape
		}
		return character
	})
}

// walk visits the elements of one part.
func (b *xlsxFile) walk(name string, limit int64, visit func(*boundedXML, xml.StartElement) error) error {
	for _, f := range b.archive.File {
		if !strings.EqualFold(strings.ReplaceAll(f.Name, `\`, "/"), name) {
			continue
		}
		if limit = min(limit, b.left); f.UncompressedSize64 > uint64(limit) {
			return fmt.Errorf("%s exceeds the limit of %d unpacked bytes; export the sheet as CSV", name, limit)
		}
		b.left -= int64(f.UncompressedSize64)
		part, err := f.Open()
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		x := newBoundedXML(named{part, "zip"}, false)
		return errors.Join(x.walk(func(start xml.StartElement) error { return visit(x, start) }), part.Close())
	}
	return fmt.Errorf("its part %.100q is missing", name)
}

// readIndex reads the list of sheets and the shared strings.
func (b *xlsxFile) readIndex() error {
	targets, sharedPart := map[string]string{}, ""
	err := b.walk("xl/_rels/workbook.xml.rels", maxWorkbookIndex, func(_ *boundedXML, e xml.StartElement) error {
		target, absolute := strings.CutPrefix(strings.ReplaceAll(attribute(e, "Target"), `\`, "/"), "/")
		if !absolute {
			target = path.Join("xl", target)
		}
		targets[attribute(e, "Id")] = target
		if strings.HasSuffix(attribute(e, "Type"), "/sharedStrings") {
			sharedPart = target
		}
		return nil
	})
	if err != nil {
		return err
	}
	b.parts = map[string]string{}
	err = b.walk("xl/workbook.xml", maxWorkbookIndex, func(_ *boundedXML, e xml.StartElement) error {
		switch e.Name.Local {
		case "workbookPr":
			b.date1904 = b.date1904 || isTrue(attribute(e, "date1904"))
		case "sheet":
			if len(b.sheets) == maxSheets {
				return fmt.Errorf("it exceeds the limit of %d sheets", maxSheets)
			}
			b.sheets = append(b.sheets, attribute(e, "name"))
			b.parts[attribute(e, "name")] = targets[attribute(e, "id")]
		}
		return nil
	})
	if err != nil {
		return err
	}
	for _, f := range b.archive.File { // writers may omit the part, or its entry in the list
		if strings.EqualFold(f.Name, sharedPart) || sharedPart == "" && strings.EqualFold(f.Name, "xl/sharedStrings.xml") {
			return b.spoolStrings(f.Name)
		}
	}
	return nil
}

func (b *xlsxFile) spoolStrings(part string) error {
	out := bufio.NewWriter(b.shared)
	b.offsets = []uint32{0}
	err := b.walk(part, maxWorkbookBytes, func(x *boundedXML, e xml.StartElement) error {
		if e.Name.Local != "si" {
			return nil
		}
		if len(b.offsets) > maxSharedStrings {
			return fmt.Errorf("it exceeds the limit of %d strings; export the sheet as CSV", maxSharedStrings)
		}
		var text xlsxText
		if err := x.decode(&text, e, maxXMLToken); err != nil {
			return err
		}
		n, err := out.WriteString(text.String())
		b.offsets = append(b.offsets, b.offsets[len(b.offsets)-1]+uint32(n))
		return err
	})
	return errors.Join(err, out.Flush())
}

// rows passes each row that is not empty, with its number.
func (b *xlsxFile) rows(sheet string, each func(number int, cells []string) error) error {
	number := 0
	return b.walk(b.parts[sheet], maxWorkbookBytes, func(x *boundedXML, e xml.StartElement) error {
		if e.Name.Local != "row" {
			return nil
		}
		number++
		if stated, err := strconv.Atoi(attribute(e, "r")); err == nil { // the attribute is optional
			number = max(number, stated)
		}
		if number > excelize.TotalRows {
			return excelize.ErrMaxRows
		}
		cells, err := b.row(x)
		if err != nil {
			return fmt.Errorf("row %d: %w", number, err)
		}
		if len(cells) == 0 {
			return nil
		}
		return each(number, cells)
	})
}

func (b *xlsxFile) row(x *boundedXML) (cells []string, err error) {
	column, size := 0, 0
	err = x.walk(func(e xml.StartElement) (err error) {
		if e.Name.Local != "c" {
			return nil
		}
		column++
		if name := attribute(e, "r"); name != "" {
			if column, _, err = excelize.CellNameToCoordinates(name); err != nil {
				return err
			}
		}
		value, err := b.cell(x, e)
		if err != nil || value == "" {
			return err
		}
		size += len(value)
		if size > lineMax || column < 1 || column > excelize.MaxColumns {
			return fmt.Errorf("it exceeds the limit of %d bytes or %d columns", lineMax, excelize.MaxColumns)
		}
		cells = append(cells, make([]string, max(0, column-len(cells)))...)
		cells[column-1] = value
		return nil
	})
	return cells, err
}

func (b *xlsxFile) cell(x *boundedXML, start xml.StartElement) (string, error) {
	var cell struct {
		Type   string    `xml:"t,attr"`
		Value  string    `xml:"v"`
		Inline *xlsxText `xml:"is"`
	}
	switch err := x.decode(&cell, start, maxXMLToken); {
	case err != nil:
		return "", err
	case cell.Inline != nil:
		return cell.Inline.String(), nil
	case cell.Type != "s" || cell.Value == "":
		return cell.Value, nil
	}
	i, err := strconv.Atoi(strings.TrimSpace(cell.Value))
	if err != nil || i < 0 || i >= len(b.offsets)-1 {
		return "", fmt.Errorf("a cell refers to the missing string %.20q", cell.Value)
	}
	text := make([]byte, b.offsets[i+1]-b.offsets[i])
	_, err = b.shared.ReadAt(text, int64(b.offsets[i]))
	return string(text), err
}
