package channelfile

import (
	"fmt"
	"strings"
	"testing"
)

// outline reads a file of 1 March 2026 and lists each line's reference, signed amount and type, or the error.
func outline(m *Mapping, file string) string {
	var lines []string
	totals, err := m.ReadDay(strings.NewReader(file), "20260301", func(l *Line) error {
		if l.Debit {
			l.Amount = -l.Amount
		}
		kind := []string{"", " shared", " unreferenced", " refund", " failed refund", " dispute", " fee", " adjustment"}[l.Type]
		lines = append(lines, l.Payment+l.Transfer+"="+Money(l.Amount, l.Currency)+kind)
		return nil
	}, func(b Bad) error { return fmt.Errorf("bad line: %s", b.Why) })
	if err != nil {
		return "error: " + err.Error()
	}
	if totals.Day != "" && totals.Day != "20260301" {
		return "day " + totals.Day
	}
	return strings.Join(lines, ", ")
}

// wantOutline compares exactly, or looks for the text after "error: " in an error.
func wantOutline(t *testing.T, m *Mapping, file, want string) {
	t.Helper()
	got := outline(m, file)
	if cause, refused := strings.CutPrefix(want, "error: "); got != want && (!refused || !strings.Contains(got, cause)) {
		t.Errorf("%.300q\n got %.300s\nwant %s", file, got, want)
	}
}

func mt940With(entry string) string {
	return ":20:S\n:25:XX01\n:60F:C260301EUR0,\n:61:" + entry + "\n:62F:C260301EUR7,\n:86:EREF+summary\n"
}

func TestMT940EntriesAreKeyedByTheirEndToEndID(t *testing.T) {
	for narrative, id := range map[string]string{
		"166?00X?20EREF+A-?2\n117?22SVWZ+x?30B":                     "A-17",
		"166~20EREF+A 1~32Name":                                     "A 1",
		"166?20Thanks ER?21EF: A-1 MREF: m":                         "A-1",
		"166?20EREF+A-1?21a long text without any?22keyword at all": "A-1",
		"/TRTP/SEPA/EREF/2026/\n17//CNTP/x":                         "2026/17",
		"/NAME/x/ER\nEF/A-1":                                        "A-1",
		"Thanks\n:86:EREF+A-1\nA shop":                              "A-1",
	} {
		wantOutline(t, mapping(t, "mt940"), mt940With("260301C7,NTRFown\n:86:"+narrative), id+"=7.00 EUR")
	}
	m := mapping(t, "mt940")
	m.MT940Reference = "owner"
	wantOutline(t, m, mt940With("260301C7,NTRFown\n:86:EREF+A-1"), "own=7.00 EUR shared")
}

func TestMT940Variations(t *testing.T) {
	m := mapping(t, "mt940")
	for _, entry := range []string{"260301    CR7,NTRFa", "2602300301C7NTRFa", "260301C7.000NTRFa    Name", "260301CR\n7,NTRFa", "260301C7,NONREF//a",
		"260301C7,NTRFKREF+//a", "260301C7,NTRFa\n:86:/EREF/NOTPROVIDED/", "260301C7,NTRFa\n:61:260301D0,NCHGb"} {
		wantOutline(t, m, mt940With(entry), "a=7.00 EUR shared")
	}
	file := mt940With("260301C7,")
	wantOutline(t, m, file, "=7.00 EUR unreferenced")
	wantOutline(t, m, strings.Replace(file, "62F:C260301EUR", "62F:C 260302 EUR ", 1), "=7.00 EUR unreferenced")
	wantOutline(t, m, strings.Replace(file, "62F:C260301", "62F:C260331", 1), "day 20260331")
	wantOutline(t, m, strings.Replace(file, "60F", "60M", 1), "error: earlier page")
	wantOutline(t, m, strings.Replace(file, "62F", "62M", 1), "error: later page")
	wantOutline(t, m, mt940With("260301C7,001NTRFa"), "error: decimal places")
	both := strings.ReplaceAll(file, "EUR", "JPY") + file
	wantOutline(t, m, both, "error: mapping's currency")
	m.Currency = "JPY"
	wantOutline(t, m, both, "=7 JPY unreferenced")
}

// camtPage has one credit of 7 EUR.
func camtPage(number int, last bool, details string) string {
	const balance = `<Bal><Tp><CdOrPrtry><Cd>%s</Cd></CdOrPrtry></Tp><Amt Ccy="EUR">%d.000</Amt><Dt><Dt>2026-03-01</Dt></Dt></Bal>`
	return fmt.Sprintf(`<Document><Stmt><StmtPgntn><PgNb>%d</PgNb><LastPgInd>%t</LastPgInd></StmtPgntn>`+balance+balance+`<Ntry><Amt Ccy="EUR">7.000</Amt>
<CdtDbtInd>CRDT</CdtDbtInd><Sts>BOOK</Sts><BookgDt><Dt>2026-03-01</Dt></BookgDt><AcctSvcrRef>b</AcctSvcrRef><NtryDtls>%s</NtryDtls></Ntry></Stmt></Document>`,
		number, last, "OPBD", 7*number, "CLBD", 7*number+7, details)
}

func TestCamtBatchesAndPages(t *testing.T) {
	const detail = `<TxDtls><Refs><EndToEndId>%s</EndToEndId></Refs><Amt Ccy="EUR">%d</Amt><CdtDbtInd>%s</CdtDbtInd></TxDtls>`
	m := mapping(t, "camt053")
	wantOutline(t, m, camtPage(1, true, fmt.Sprintf(detail+detail, "x", 9, "", "NOTPROVIDED", 2, "DBIT")), "x=9.00 EUR, b=-2.00 EUR shared")
	wantOutline(t, m, camtPage(1, true, fmt.Sprintf(detail+detail, "x", 9, "", "y", 1, "DBIT")), "b=7.00 EUR shared")
	first, second := camtPage(1, false, ""), camtPage(2, true, "")
	wantOutline(t, m, first, "error: later page")
	wantOutline(t, m, second, "error: earlier page")
	wantOutline(t, m, zipped("a.xml", second, "a.pdf", "%PDF", "b.xml", first), "b=7.00 EUR shared, b=7.00 EUR shared")
	wantOutline(t, m, zipped("a.xml", first, "b.xml", camtPage(3, true, "")), "error: a page opens with")
}

func TestXMLIsBounded(t *testing.T) {
	sheet := func(rows string) string {
		return zipped("xl/workbook.xml", `<workbook><sheet name="s" id="1"/></workbook>`, "xl/_rels/workbook.xml.rels", `<R Id="1" Target="s.xml"/>`, "xl/styles.xml", "<never read", "xl/s.xml", rows)
	}
	for want, inner := range map[string]string{
		"nested deeper": strings.Repeat("<a>", 65), "attributes": "<a" + strings.Repeat(` b=""`, 257) + "/>", "limit of 1048576 bytes": strings.Repeat("a", 2*maxXMLToken),
	} {
		wantOutline(t, mapping(t, "camt053"), camtPage(1, true, inner), "error: "+want)
		wantOutline(t, mapping(t, "stripe"), sheet("<row><c>"+inner), "error: "+want)
	}
	wantOutline(t, mapping(t, "camt053"), "<Document><Stmt><Stmt>", "error: nested")
	wantOutline(t, mapping(t, "stripe"), sheet("<row><c><v>1</v></c>"), "error: unexpected EOF")
	wantOutline(t, mapping(t, "stripe"), sheet(`<row><c t="s"><v>1</v></c></row>`), "error: missing string")
}
