package channelfile

import (
	"archive/zip"
	"bufio"
	"bytes"
	"cmp"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/simplifiedchinese"
	"golang.org/x/text/encoding/unicode"
)

const (
	defaultMaxFileBytes = 4 << 30
	// Beyond freeExpansion, compressed data may grow by at most maxExpansion times. Statements compress about tenfold.
	maxExpansion  = 200
	freeExpansion = 16 << 20
	maxNesting    = 2
	maxZipIndex   = 4 << 20 // bytes of a zip's table of contents
)

// content is a statement with its compression removed.
type content struct {
	*bufio.Reader
	transcoded bool // it is UTF-8, whatever the mapping says
	sheet      *sheetInfo
	spooled    []*os.File
	more       []*zip.File // further bank statements in the same archive
}

func (c *content) close() (err error) {
	for _, f := range c.spooled {
		err = errors.Join(err, f.Close())
	}
	return err
}

func (c *content) from(r io.Reader) { c.Reader = bufio.NewReaderSize(r, 1<<20) }

// peek returns up to n bytes without consuming them.
func (c *content) peek(n int) ([]byte, error) {
	head, err := c.Peek(n)
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return head, err
}

func (m *Mapping) maxFileBytes() int64 { return cmp.Or(m.MaxFileBytes, defaultMaxFileBytes) }

// unpack recognises gzip, zip, xlsx and UTF-16 by content, whatever the file is called. day may be empty.
func (m *Mapping) unpack(c *content, day string) error {
	for depth := 0; ; depth++ {
		head, err := c.peek(64)
		if err != nil {
			return err
		}
		gzipped, zipped := bytes.HasPrefix(head, []byte("\x1f\x8b")), bytes.HasPrefix(head, []byte("PK\x03\x04"))
		var inner io.Reader
		switch {
		case !gzipped && !zipped:
			return m.recognise(c, head)
		case depth == maxNesting:
			return fmt.Errorf("the file is compressed more than %d times; unpack it first", maxNesting)
		case gzipped:
			inner, err = gunzip(c.Reader, m.maxFileBytes())
		default:
			inner, err = m.unzip(c, day)
		}
		if err != nil {
			return err
		}
		c.from(inner)
	}
}

var foreignFormats = []struct{ magic, name string }{
	{"\xd0\xcf\x11\xe0", "an xls or password-protected workbook"}, {"%PDF", "a PDF document"}, {"Rar!", "a RAR archive"},
	{"7z\xbc\xaf", "a 7z archive"}, {"\xfd7zXZ", "compressed with xz"}, {"BZh9", "compressed with bzip2"}, {"\x28\xb5\x2f\xfd", "compressed with zstd"},
	{"\xff\xfe\x00\x00", "in the encoding UTF-32"}, {"\x00\x00\xfe\xff", "in the encoding UTF-32"}, {"PK\x05\x06", "an empty zip archive"},
}

var markup = regexp.MustCompile(`(?i)^\x{feff}?\s*(<(\?xml|xml|!doctype|html|document)|\{\s*")`)

// recognise transcodes UTF-16 and refuses formats that Lockstep does not read.
func (m *Mapping) recognise(c *content, head []byte) error {
	for _, f := range foreignFormats {
		if bytes.HasPrefix(head, []byte(f.magic)) {
			return fmt.Errorf("the file is %s; Lockstep reads text, gzip, zip and xlsx", f.name)
		}
	}
	if m.Format != formatCamt && markup.Match(head) {
		return fmt.Errorf("the file is XML, HTML or JSON, but the mapping's format is %s; a failed download may have saved an error page", m.Format)
	}
	order := unicode.LittleEndian
	switch {
	case len(head) < 4:
		return nil
	case bytes.HasPrefix(head, []byte("\xfe\xff")), head[0] == 0 && head[2] == 0 && head[1] != 0:
		order = unicode.BigEndian
	case bytes.HasPrefix(head, []byte("\xff\xfe")), head[1] == 0 && head[3] == 0 && head[0] != 0:
	default:
		return nil
	}
	c.from(unicode.UTF16(order, unicode.UseBOM).NewDecoder().Reader(c.Reader))
	c.transcoded = true
	return nil
}

// limited fails as soon as its reader has delivered more than check allows.
type limited struct {
	r     io.Reader
	n     int64
	check func(n int64) error
}

func (l *limited) Read(p []byte) (int, error) {
	n, err := l.r.Read(p)
	if l.n += int64(n); l.check != nil {
		if err := l.check(l.n); err != nil {
			return 0, err
		}
	}
	return n, err
}

func checkSize(n, limit int64) error {
	if n > limit {
		return fmt.Errorf("the file has more than %d bytes, the limit set by max_file_bytes", limit)
	}
	return nil
}

func checkExpansion(unpacked, packed, limit int64) error {
	if unpacked > freeExpansion && unpacked/maxExpansion > packed {
		return fmt.Errorf("the compressed data expands more than %d times, which is the limit", maxExpansion)
	}
	return checkSize(unpacked, limit)
}

func atMost(r io.Reader, limit int64) io.Reader {
	return &limited{r: r, check: func(n int64) error { return checkSize(n, limit) }}
}

// named says which layer an error comes from. It also keeps a damaged archive from looking like the end of the file.
type named struct {
	io.Reader
	format string
}

func (r named) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	if err != nil && err != io.EOF {
		err = fmt.Errorf("the %s data is damaged or incomplete: %w", r.format, err)
	}
	return n, err
}

func gunzip(r io.Reader, limit int64) (io.Reader, error) {
	packed := &limited{r: r}
	z, err := gzip.NewReader(packed)
	if err != nil {
		return nil, fmt.Errorf("the gzip data is damaged or incomplete: %w", err)
	}
	return &limited{r: named{z, "gzip"}, check: func(n int64) error { return checkExpansion(n, packed.n, limit) }}, nil
}

// spool returns a temporary file that disappears when the content is closed.
func (c *content) spool() (*os.File, error) {
	f, err := os.CreateTemp("", "lockstep-statement-*")
	if err != nil {
		return nil, err
	}
	c.spooled = append(c.spooled, f)
	return f, os.Remove(f.Name())
}

// budgeted bounds how much of a zip is read, and so kept in memory, while its table of contents is parsed.
type budgeted struct {
	io.ReaderAt
	left int64
}

func (b *budgeted) ReadAt(p []byte, off int64) (int, error) {
	if b.left -= int64(len(p)); b.left < 0 {
		return 0, fmt.Errorf("its table of contents exceeds %d bytes", maxZipIndex)
	}
	return b.ReaderAt.ReadAt(p, off)
}

func (m *Mapping) unzip(c *content, day string) (io.Reader, error) {
	f, err := c.spool()
	if err != nil {
		return nil, err
	}
	size, err := io.Copy(f, atMost(c.Reader, m.maxFileBytes()))
	if err != nil {
		return nil, err
	}
	source := &budgeted{f, maxZipIndex}
	archive, err := zip.NewReader(source, size)
	if err != nil {
		return nil, fmt.Errorf("the zip archive is damaged or incomplete: %w", err)
	}
	source.left = 2*size + maxZipIndex
	if slices.ContainsFunc(archive.File, func(f *zip.File) bool { return f.Name == "xl/workbook.xml" }) {
		return m.readSheet(c, archive, size)
	}
	members, err := m.members(archive, day)
	if err != nil {
		return nil, err
	}
	var unpacked int64
	for _, member := range members {
		unpacked += int64(min(member.UncompressedSize64, 1<<62)) // archive/zip fails a member that is larger than it declares
		if err := checkExpansion(unpacked, size, m.maxFileBytes()); err != nil {
			return nil, err
		}
	}
	if len(c.more) > 0 {
		return nil, errors.New("the zip archive contains another archive besides other statements; unpack it first")
	}
	c.more = members[1:]
	return openMember(members[0])
}

// nextMember continues with the archive's next bank statement.
func (m *Mapping) nextMember(c *content) error {
	member, err := openMember(c.more[0])
	if err != nil {
		return err
	}
	c.more = c.more[1:]
	c.transcoded = false
	c.Reset(member)
	head, err := c.peek(64)
	if err != nil {
		return err
	}
	if bytes.HasPrefix(head, []byte("\x1f\x8b")) || bytes.HasPrefix(head, []byte("PK\x03\x04")) {
		return errors.New("the zip archive contains several compressed files; unpack them first")
	}
	return m.recognise(c, head)
}

func openMember(member *zip.File) (io.Reader, error) {
	if member.Flags&1 != 0 {
		return nil, errors.New("the zip archive is password-protected; unpack it first")
	}
	r, err := member.Open()
	if err != nil {
		return nil, fmt.Errorf("the zip archive cannot be read: %w", err)
	}
	return named{r, "zip"}, nil
}

var bankExtensions = map[string][]string{formatCamt: {".xml", ".053", ".c53"}, formatMT940: {".sta", ".940", ".mt940", ".swi", ".txt"}}

// members picks the files to read. Only a bank's archive may have several: one for each page, account or currency.
func (m *Mapping) members(archive *zip.Reader, day string) ([]*zip.File, error) {
	var files []*zip.File
	for _, f := range archive.File {
		name := path.Base(f.Name)
		inner, _, err := m.DayOf(name)
		wanted := err == nil || slices.Contains(bankExtensions[m.Format], strings.ToLower(path.Ext(name)))
		if m.memberName != nil {
			wanted = m.memberName.MatchString(name)
		}
		otherDay := err == nil && day != "" && inner != day
		if m.isBank() && wanted && !otherDay && !f.FileInfo().IsDir() && !strings.HasPrefix(name, ".") {
			files = append(files, f)
		}
	}
	if len(files) == 0 {
		only, err := m.member(archive, day)
		return []*zip.File{only}, err
	}
	slices.SortStableFunc(files, func(x, y *zip.File) int { // page2 precedes page10
		return cmp.Or(cmp.Compare(len(x.Name), len(y.Name)), cmp.Compare(x.Name, y.Name))
	})
	return files, nil
}

// member picks the only file in an archive, or the one that matches the mapping's member or name.
func (m *Mapping) member(archive *zip.Reader, day string) (*zip.File, error) {
	var all, matching []string
	files := map[string]*zip.File{}
	for _, f := range archive.File {
		name := path.Base(f.Name)
		if !utf8.ValidString(name) { // Chinese channels write GBK names
			name = string(decode(simplifiedchinese.GB18030, []byte(name)))
		}
		if f.FileInfo().IsDir() || strings.HasPrefix(name, ".") {
			continue
		}
		all, files[name] = append(all, name), f
		if cmp.Or(m.memberName, m.name).MatchString(name) {
			matching = append(matching, name)
		}
	}
	if len(all) == 1 && m.Member == "" {
		matching = all
	}
	if len(matching) != 1 {
		return nil, fmt.Errorf("member: %d files in the zip archive match %q, but exactly one must; it contains %q", len(matching), cmp.Or(m.Member, m.Name), all[:min(len(all), 10)])
	}
	if inner, _, err := m.DayOf(matching[0]); err == nil && day != "" && inner != day {
		return nil, fmt.Errorf("day: the archive is named for %s but contains %s", day, matching[0])
	}
	return files[matching[0]], nil
}
