package channelfile

import (
	"bytes"
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/text/encoding/simplifiedchinese"
)

// The files of the two large channels, made up but for their form: backquotes or tabs around values, lines of comment before, totals in
// the last lines, refunds counted apart.
func TestTheFilesOfWeChatPayAndAlipayAreRead(t *testing.T) {
	at := func(hour, minute, second int64) int64 { // of the 20th in Shanghai
		return 1795104000000 + ((hour*60+minute)*60+second)*1000
	}
	for name, want := range map[string][]Line{
		"wechat": {
			{Payment: "pay_example0001", Amount: 3650, Currency: "CNY", State: Paid, TimeMS: at(9, 15, 0)},
			{Payment: "pay_example0002", Amount: 12000, Currency: "CNY", State: Paid, TimeMS: at(18, 40, 12)},
			{Payment: "pay_example0001", Refund: "back-1", Amount: 650, Currency: "CNY", State: Paid, TimeMS: at(20, 5, 59)},
		},
		"alipay": {
			{Payment: "pay_example0003", Amount: 3650, Currency: "CNY", State: Paid, TimeMS: at(9, 0, 9)},
			{Payment: "pay_example0004", Amount: 800, Currency: "CNY", State: Paid, TimeMS: at(23, 59, 59)},
			{Payment: "pay_example0003", Refund: "back-1", Amount: 650, Currency: "CNY", State: Paid, TimeMS: at(12, 30, 0)},
		},
	} {
		m := mapping(t, name)
		raw, err := os.ReadFile("testdata/" + name + "_20261120.csv")
		if err != nil {
			t.Fatal(err)
		}
		lines, bad, _, err := readAll(m, string(raw))
		if err != nil || len(bad) > 0 {
			t.Errorf("%s: %+v, %v", name, bad, err)
		}
		for i := range lines {
			l, _, err := m.LineAt(bytes.NewReader(raw), lines[i].Offset)
			if l.Number = lines[i].Number; err != nil || l != lines[i] {
				t.Errorf("%s: found again as %+v, %v", name, l, err)
			}
			lines[i].Number, lines[i].Offset = 0, 0
		}
		if d := cmp.Diff(want, lines); d != "" {
			t.Errorf("%s (-want +got):\n%s", name, d)
		}
		// Without a line of orders, or any of the last ones, it is no file.
		parts := strings.SplitAfter(string(raw), "\n")
		for i := m.Skip; i < len(parts)-1; i++ {
			if _, _, _, err := readAll(m, strings.Join(parts[:i], "")+strings.Join(parts[i+1:], "")); !errors.Is(err, ErrTotals) {
				t.Errorf("%s without line %d: %v", name, i+1, err)
			}
		}
	}
	if day, _, err := mapping(t, "alipay").DayOf("2088000000000000_20261120_业务明细.csv"); err != nil || day != "20261120" {
		t.Errorf("%s, %v", day, err)
	}
}

// Lines that look like the file's last ones and are followed by others are orders, or bad; none is lost, whatever their order.
func TestOnlyTheLastLinesAreTheFooter(t *testing.T) {
	m := mapping(t, "business")
	m.Header, m.Trailer, m.Skip = nil, nil, 0
	m.Footer = []Frame{{Begins: "T"}, {Begins: "T"}, {Match: `^(?P<count>\d+) (?P<sum>[\d.]+)$`}}
	if err := m.Check(); err != nil {
		t.Fatal(err)
	}
	order := func(merchant string) string { return merchant + ",1,,1.00,CNY,SUCCESS,2026-11-20 12:00:00\n" }
	text := order("Ta") + order("m") + order("Tb") + order("Tc") + "\n" + order("Td") + order("Te") + "T\nT\n6 6.00\n\n"
	lines, bad, _, err := readAll(m, text)
	var got []string
	for _, l := range lines {
		got = append(got, l.Merchant)
	}
	if d := cmp.Diff([]string{"Ta", "m", "Tb", "Tc", "Td", "Te"}, got); d != "" || err != nil || len(bad) != 0 {
		t.Errorf("%v, bad lines %+v, orders (-want +got):\n%s", err, bad, d)
	}
}

// The widths of a fixed line are the file's bytes, of which a Chinese character has two there and three here.
func TestAFixedWidthFileInGB18030IsCutByItsOwnBytes(t *testing.T) {
	m := mapping(t, "bill")
	m.Encoding = "gb18030"
	m.Trailer.Begins, m.Trailer.Fields = "合计", map[string]Field{"count": {From: 5, Width: 8}, "sum": {From: 13, Width: 15}}
	if err := m.Check(); err != nil {
		t.Fatal(err)
	}
	entry := func(account, transfer, amount string) string { // the account's name has 20 bytes there
		return account + strings.Repeat(" ", 20-2*len([]rune(account))) + transfer + strings.Repeat(" ", 40-len(transfer)) + "C" + amount + "20261120120000\n"
	}
	text, err := simplifiedchinese.GB18030.NewEncoder().String("H000000000000000\n" + entry("支付宝账户", "t1", "000000000000500") + entry("微信", "t2", "000000000000200") +
		entry("银行", "t3", "00000000000none") + "合计00000003000000000000700\n")
	if err != nil {
		t.Fatal(err)
	}
	lines, bad, _, err := readAll(m, text)
	if err != nil || len(lines) != 2 || len(bad) != 1 {
		t.Fatalf("%+v, bad lines %+v, %v", lines, bad, err)
	}
	if l := lines[0]; l.Account != "支付宝账户" || l.Transfer != "t1" || l.Amount != 500 {
		t.Errorf("%+v", l)
	}
	if !strings.HasPrefix(bad[0].Why, "amount: ") || !strings.HasPrefix(bad[0].Text, "银行 ") {
		t.Errorf("%+v", bad[0])
	}
	l, raw, err := m.LineAt(strings.NewReader(text), lines[1].Offset)
	if l.Number = lines[1].Number; err != nil || l != lines[1] || l.Account != "微信" || !strings.HasPrefix(raw, "微信 ") {
		t.Errorf("found again as %+v, %q, %v", l, raw, err)
	}
}
