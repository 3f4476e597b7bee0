package channelfile

import (
	"archive/zip"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/xuri/excelize/v2"
	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/simplifiedchinese"
	"golang.org/x/text/encoding/unicode"
)

const cleanFile = `merchant,order_no,refund_no,amount,currency,state,time,note
茶店,007,,1236.50,CNY,SUCCESS,2026-11-20 09:15:00,cup
shop,A-2,,8.99,CNY,SUCCESS,2026-11-20 12:40:00,lamp
T,2,1245.49
`

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func savedMapping(t *testing.T, titled bool) *Mapping {
	t.Helper()
	m := mapping(t, "business")
	m.Header = nil
	for name, f := range m.Fields {
		if titled {
			m.Fields[name] = Field{Title: strings.Split(strings.Split(cleanFile, "\n")[0], ",")[f.Column-1]}
		}
	}
	if err := m.Check(); err != nil {
		t.Fatal(err)
	}
	return m
}

func gzipped(text string) string {
	var out bytes.Buffer
	w := must(gzip.NewWriterLevel(&out, gzip.BestCompression)) // The default level does not reach the expansion limit.
	must(w.Write([]byte(text)))
	must(0, w.Close())
	return out.String()
}

func zipped(namesAndTexts ...string) string {
	var out bytes.Buffer
	w := zip.NewWriter(&out)
	for i := 0; i < len(namesAndTexts); i += 2 {
		must(must(w.Create(namesAndTexts[i])).Write([]byte(namesAndTexts[i+1])))
	}
	must(0, w.Close())
	return out.String()
}

func workbook(sheets ...string) string {
	book := excelize.NewFile()
	for _, sheet := range sheets {
		must(book.NewSheet(sheet))
		for i, row := range [][]any{
			{"merchant", "order_no", "refund_no", "amount", "currency", "state", "time", "note"},
			{"茶店", "007", nil, 1236.5, "CNY", "SUCCESS", time.Date(2026, 11, 20, 9, 15, 0, 0, time.UTC), "two\nlines"},
			{},
			{"shop", "A-2", nil, 8.990000000000002, "CNY", "SUCCESS", time.Date(2026, 11, 20, 12, 40, 0, 0, time.UTC)},
			{"T", 2, 1245.49},
		} {
			must(0, book.SetSheetRow(sheet, fmt.Sprint("A", i+1), &row))
		}
	}
	return must(book.WriteToBuffer()).String()
}

func encoded(e encoding.Encoding, text string) string { return must(e.NewEncoder().String(text)) }

func edited(pairs ...string) string { return strings.NewReplacer(pairs...).Replace(cleanFile) }

// summarise reads a file, checks that each line is found again by its offset, and returns the lines without their positions.
func summarise(t *testing.T, m *Mapping, file string) []Line {
	t.Helper()
	lines, bad, _, err := readAll(m, file)
	if err != nil || len(bad) > 0 {
		t.Fatalf("%v, bad lines %+v", err, bad)
	}
	for i := range lines {
		again, raw, err := m.LineAt(strings.NewReader(file), lines[i].Offset)
		if again.Number = lines[i].Number; err != nil || again != lines[i] || raw == "" {
			t.Errorf("line %d was found again as %+v, %q, %v", lines[i].Number, again, raw, err)
		}
		lines[i].Number, lines[i].Offset = 0, 0
	}
	return lines
}

func TestSavedFilesGiveTheCleanResult(t *testing.T) {
	want := []Line{
		{Merchant: "茶店", OrderNo: "007", Amount: 123650, Currency: "CNY", State: Paid, TimeMS: 1795137300000},
		{Merchant: "shop", OrderNo: "A-2", Amount: 899, Currency: "CNY", State: Paid, TimeMS: 1795149600000},
	}
	for name, file := range map[string]string{
		"clean":            cleanFile,
		"BOM and CRLF":     bom + edited("\n", "\r\n"),
		"CR":               edited("\n", "\r"),
		"UTF-16":           encoded(unicode.UTF16(unicode.LittleEndian, unicode.UseBOM), edited(",", "\t")),
		"UTF-16 no BOM":    encoded(unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM), cleanFile),
		"European":         "sep=;\n" + edited(",", ";", "1236.50", "1.236,50", ".", ","),
		"all quoted":       regexp.MustCompile(`[^,\n]+`).ReplaceAllString(cleanFile, `"$0"`),
		"quoted newline":   edited("cup", "\"cup,\n\"\"T\"\",1\""),
		"stray quotes":     edited("cup", `12" cup`, "lamp", `"warm" lamp`),
		"text formula":     edited("007", `="007"`),
		"title rows":       "Daily statement\n\nExported 2026-11-21\n" + cleanFile,
		"blank and padded": edited("cup\n", "cup\n\n,,,,\n \n", "1245.49\n", "1245.49,,,,,\n\n\x1a"),
		"letter case":      edited("CNY,SUCCESS", "cny,Success", "order_no", "Order No", "T,", "t,"),
		"numbers":          edited("1236.50", `"¥1,236.5"`, "8.99", "+8.9900", "T,2,", "T,2.0,"),
		"times":            edited("2026-11-20 09:15:00", "2026/11/20 9:15", "2026-11-20 12:40:00", "2026-11-20T04:40:00Z"),
		"gzip":             gzipped(cleanFile),
		"zip":              zipped("readme.txt", "hello", "out/acme_20261120.csv", cleanFile, "__MACOSX/._acme_20261120.csv", "x"),
		"xlsx":             workbook("Statement"),
	} {
		for _, titled := range []bool{false, true} {
			t.Run(fmt.Sprint(name, " titled=", titled), func(t *testing.T) {
				if d := cmp.Diff(want, summarise(t, savedMapping(t, titled), file)); d != "" {
					t.Error(d)
				}
			})
		}
	}
	m := savedMapping(t, true)
	m.Encoding = "gb18030"
	must(0, m.Check())
	for _, file := range []string{encoded(simplifiedchinese.GB18030, cleanFile), bom + cleanFile, cleanFile} {
		if d := cmp.Diff(want, summarise(t, m, file)); d != "" {
			t.Errorf("with a GB18030 mapping: %s", d)
		}
	}
}

func TestUnreadableFilesAreRefusedByCause(t *testing.T) {
	padding := strings.Repeat("\n", 2*freeExpansion)
	for want, file := range map[string]string{
		"XML, HTML or JSON":               "<!DOCTYPE html><title>Sign in</title>",
		"xls or password-protected":       "\xd0\xcf\x11\xe0\xa1\xb1",
		"gzip data is damaged":            gzipped(cleanFile)[:60],
		"zip archive is damaged":          zipped("a.csv", cleanFile)[:60],
		"0 files in the zip archive":      zipped("a.csv", cleanFile, "b.csv", cleanFile),
		"contains acme_20261121.csv":      zipped("acme_20261121.csv", cleanFile),
		"compressed more than 2 times":    gzipped(gzipped(gzipped(cleanFile))),
		"expands more than 200 times":     zipped("a.csv", padding),
		"200 times, which is the limit":   gzipped(cleanFile + strings.Repeat(strings.Repeat(" ", 999)+"\n", 40_000)),
		"has data in the sheets":          workbook("One", "Two"),
		`no column titled ["amount"]`:     edited("amount", "total"),
		`two columns titled "amount"`:     edited("note", "Amount"),
		"line 3: it has more than 65536":  edited("lamp", strings.Repeat("x", 70_000)),
		"the file says 2 lines and has 3": edited("cup\n", "cup\nsubtotal\n"),
	} {
		_, err := savedMapping(t, true).ReadDay(strings.NewReader(file), "20261120", func(*Line) error { return nil }, func(Bad) error { return nil })
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestADamagedFirstLineIsNotTakenForATitle(t *testing.T) {
	for cause, file := range map[string]string{
		"ambiguous":      edited("1236.50", "1.236"),
		"decimal places": edited("1236.50", "1236.505"),
		"scientific":     edited("1236.50", "1.24E+03"),
		"time layout":    edited("2026-11-20 09", "01/02/2026 09"),
		"encoding":       encoded(simplifiedchinese.GB18030, cleanFile),
	} {
		lines, bad, _, err := readAll(savedMapping(t, false), file)
		if err != nil || len(lines) != 1 || len(bad) != 1 || bad[0].Number != 2 || !strings.Contains(bad[0].Why, cause) {
			t.Errorf("%s: %+v, %v", cause, bad, err)
		}
	}
}

func TestAnotherAccountsFileIsRefused(t *testing.T) {
	m := savedMapping(t, true)
	m.StatementAccount, m.Fields["statement_account"] = "cup", Field{Title: "note"}
	must(0, m.Check())
	if _, _, _, err := readAll(m, cleanFile); err == nil || !strings.Contains(err.Error(), `line 3 is for the account "lamp"`) {
		t.Error(err)
	}
}

func TestDownloadsAndSignaturesAreLimited(t *testing.T) {
	body := gzipped(cleanFile)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Encoding", "gzip")
		must(w.Write([]byte(body)))
	}))
	defer server.Close()
	m := mapping(t, "business")
	m.Signature.Type, m.Source = "none", Source{URL: server.URL + "/acme_{day}.csv"}
	fetch := func() (string, error) {
		inbox := t.TempDir()
		_, err := m.Fetch(t.Context(), "20261120", inbox, later, func(string) string { return "" })
		if err != nil && len(must(os.ReadDir(inbox))) > 0 {
			t.Error("a refused download left a file")
		}
		return filepath.Join(inbox, "acme_20261120.csv"), err
	}
	path, err := fetch()
	if err != nil || string(must(os.ReadFile(path))) != cleanFile {
		t.Fatal(err)
	}
	body = gzipped(strings.Repeat("\n", 2*freeExpansion))
	if _, err := fetch(); err == nil || !strings.Contains(err.Error(), "expands") {
		t.Errorf("a compression bomb: %v", err)
	}
	m.MaxFileBytes = 1 << 20
	if _, err := fetch(); err == nil || !strings.Contains(err.Error(), "max_file_bytes") {
		t.Errorf("a file over the limit: %v", err)
	}
	m.Signature = Signature{Type: "hmac-sha256", KeyFile: path}
	must(0, os.WriteFile(path+SignatureSuffix, make([]byte, 5000), 0o600))
	if _, err := m.Verify(path); !errors.Is(err, ErrSignature) || !strings.Contains(err.Error(), "more than 4096 bytes") {
		t.Errorf("a large signature: %v", err)
	}
}
