package main

import (
	"errors"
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
