package main

import (
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/xuri/excelize/v2"
)

const orderTitles = "order_no,amount,currency,status,paid_at,refund_no\n"

func TestOrderTimesOfDatabasesAreRead(t *testing.T) {
	w := newReconWorld(t)
	w.write("acme_20241120.csv", "m,A-1,3650,OK,2024-11-20T01:15:00Z\nT,1,3650\n")
	for _, at := range []string{"1732065300", "1732065300000", "2460634.552083", "2024-11-20 09:15:00 +08:00", "2024-11-20 01:15:00.5 +0000 UTC", "2024-11-20 02:15:00 CET", "20241120011500", "2024-11-20"} {
		w.write("orders.csv", orderTitles+"A-1,36.50,CNY,paid,"+at+",\nfree,0.00,CNY,paid,"+at+",\nA-2,1,CNY,open,NULL,\n")
		w.says(w.compare(exitOK, "acme_20241120.csv", "--orders", "orders.csv"), "1 matched")
	}
}

func TestAPairWithDistantTimesIsADifference(t *testing.T) {
	w := newReconWorld(t)
	w.write("acme_20241120.csv", "m,24/1,3650,OK,2024-11-20T01:15:00Z\nT,1,3650\n")
	for _, at := range []string{"2024-11-20 09:15", "2024-11-19 20:15", "2024-11-10 01:15", "2024-11-21 01:15"} {
		w.write("orders.csv", orderTitles+"24/1,36.50,CNY,paid,"+at+",\n")
		w.says(w.compare(exitFailure, "acme_20241120.csv", "--orders", "orders.csv"), "24/1", "apart", "0 matched")
		w.says(string(w.contents("report.html")), "Times differ", "wrong zone")
	}
	w.compare(exitOK, "acme_20241120.csv", "--orders", "orders.csv", "--time-tolerance", "24h")
}

func TestOrdersAreComparedWithABankStatement(t *testing.T) {
	mapping, err := filepath.Abs("../../../deploy/example/recon-mt940.yaml")
	if err != nil {
		t.Fatal(err)
	}
	w := newReconWorld(t)
	entries := []string{"C3,NTRFA", "C2000,NTRFA", "C50,NTRFB", "D10,NTRFr1", "D20,NTRFB", "D4,9NCHGNONREF"}
	w.write("statement_20241120.sta", ":25:X\n:60F:C241120EUR0,\n:61:241120"+strings.Join(entries, "\n:61:241120")+"\n:62F:C241120EUR2018,1\n")
	w.write("orders.csv", orderTitles+strings.ReplaceAll("A,2000,EUR,@\nB,50,EUR,paid,2024-11-18 10:00,\nA,10,EUR,@r1\nB,20,EUR,@r2\nC,700,JPY,@\n", "@", "paid,2024-11-20 10:00,"))
	w.says(w.compare(exitFailure, "statement_20241120.sta", "--mapping", mapping, "--orders", "orders.csv", "--csv", "cases.csv"), "4 matched", "differences: 3")
	visible := regexp.MustCompile(`(?s)<details>.*?</details>|<[^>]*>`).ReplaceAllString(string(w.contents("report.html")), " ")
	w.says(strings.Join(strings.Fields(visible), " "), "Our records 3 2,000.00 30.00 1,970.00", "700 JPY 2024-11-20 11:00:00 UTC&#43;01:00", "outside this day 1",
		"1,970.00 Timing: matched with another day +50.00 Only in the statement +3.00 Without our reference -4.90 Statement 2,018.10")
	if technical := regexp.MustCompile(`[0-9a-f]{24}|:61:|bank:EUR`).FindString(visible); technical != "" {
		t.Errorf("%s is outside the evidence", technical)
	}
	w.says(string(w.contents("cases.csv")), ",,490,EUR,", ",EUR,4.90,2024-11-19T23:00:00Z,out")
}

func TestTheSheetWithTheOrdersIsFound(t *testing.T) {
	w := newReconWorld(t)
	w.write("acme_20241120.csv", "m,A-1,3650,OK,2024-11-20T01:15:00Z\nT,1,3650\n")
	book := excelize.NewFile()
	add := func(sheet string) {
		_, err := book.NewSheet(sheet)
		err = errors.Join(err, book.SetCellStr("Sheet1", "A1", "Notes"),
			book.SetSheetRow(sheet, "A1", &[]any{"order_no", "amount", "status", "paid_at"}),
			book.SetSheetRow(sheet, "A2", &[]any{"A-1", 36.5, "paid", 1732065300}), book.SaveAs(filepath.Join(w.dir, "orders.xlsx")))
		if err != nil {
			t.Fatal(err)
		}
	}
	args := []string{"acme_20241120.csv", "--orders", "orders.xlsx"}
	add("Orders")
	w.says(w.compare(exitOK, args...), "1 matched")
	add("Copy")
	w.says(w.compare(exitFailure, args...), "--orders-sheet")
	w.says(w.compare(exitOK, append(args, "--orders-sheet", "Copy")...), "1 matched")
}

// shippedMapping starts a test with one of the example mappings, followed by extra settings.
func shippedMapping(t *testing.T, name, extra string) *reconWorld {
	t.Helper()
	mapping, err := os.ReadFile("../../../deploy/example/recon-" + name + ".yaml")
	if err != nil {
		t.Fatal(err)
	}
	w := newReconWorld(t)
	w.write("mapping.yaml", string(mapping)+extra)
	return w
}

func (w *reconWorld) reportText() string {
	w.t.Helper()
	visible := regexp.MustCompile(`(?s)<details>.*?</details>|<[^>]*>`).ReplaceAllString(string(w.contents("report.html")), " ")
	return strings.Join(strings.Fields(visible), " ")
}

func TestReversalsAndFeesAreCasesAndCountInTheTotals(t *testing.T) {
	w := shippedMapping(t, "stripe", "")
	w.write("stripe_20241120.csv", "payment_metadata[payment],refund_metadata[refund_no],reporting_category,gross,customer_facing_amount,customer_facing_currency,currency,created\n"+
		strings.ReplaceAll("A,,charge,100,,@B,r,refund_failure,40,,@C,,charge_failure,-70,-70,usd@,,fee,-2.5,,@", "@", ",usd,2024-11-20 10:00:00\n"))
	for _, earlier := range []string{"", "B,40,USD,paid,2024-11-12 10:00,r\nC,70,USD,paid,2024-11-19 10:00,\n"} {
		w.write("orders.csv", orderTitles+"A,100,USD,paid,2024-11-20 10:00,\n"+earlier)
		w.says(w.compare(exitFailure, "stripe_20241120.csv", "--orders", "orders.csv", "--csv", "cases.csv"), "differences: 3")
		w.says(w.reportText(), "Statement 4 140.00 72.50 67.50", "100.00 Fee -2.50 Taken back by the channel -30.00 Statement 67.50", " 40.00 USD reversed")
		w.says(string(w.contents("cases.csv")), ",4000,USD,")
	}
}

func TestABankComparisonKeepsCurrenciesAndDirectionsApart(t *testing.T) {
	w := shippedMapping(t, "mt940", "currency: EUR\n")
	w.write("statement_20241120.sta", ":20:1\n:25:X\n:60F:C241120EUR0,\n:61:241120C9,NTRFA\n:61:241120D5,NTRFrent\n:62F:C241120EUR4,\n"+
		":20:2\n:25:X\n:60F:C241120USD0,\n:61:241120C7,NTRFC\n:62F:C241120USD7,\n")
	w.write("orders.csv", orderTitles+strings.ReplaceAll("A,9,EUR@B,5,EUR@C,7,USD@", "@", ",paid,2024-11-20 10:00,\n"))
	w.says(w.compare(exitFailure, "statement_20241120.sta", "--orders", "orders.csv"), "differences: 2", "only EUR was compared")
	text := w.reportText()
	w.says(text, "orders in other currencies 1", "-5.00 EUR 2024-11-20 Only in the statement Debited")
	if strings.Contains(text, "may be") {
		t.Errorf("a debit is offered as an incoming payment: %s", text)
	}
}
