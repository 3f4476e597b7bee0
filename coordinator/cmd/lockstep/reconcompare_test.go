package main

import (
	"bytes"
	"database/sql"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

const comparedStatement = "m,A-1,3650,OK,2024-11-20T01:15:00Z\nm,A-2,12000,OK,2024-11-20T04:40:12Z\nm,<A-3>,899,OK,2024-11-20T10:05:59Z\nT,3,16549\n"

func (w *reconWorld) compare(want int, args ...string) string {
	w.t.Helper()
	w.t.Chdir(w.dir)
	return w.do(want, append([]string{"compare"}, args...)...)
}

func (w *reconWorld) contents(name string) []byte {
	w.t.Helper()
	raw, err := os.ReadFile(filepath.Join(w.dir, name))
	if err != nil {
		w.t.Fatal(err)
	}
	return raw
}

func TestOwnOrdersAreComparedFromSQL(t *testing.T) {
	w := newReconWorld(t)
	w.write("acme_20241120.csv", comparedStatement)
	db, err := sql.Open("sqlite", filepath.Join(w.dir, "shop.db"))
	if err != nil {
		t.Fatal(err)
	}
	_, err = db.Exec(`CREATE TABLE orders (no text, cents int, status text, paid_at datetime); INSERT INTO orders VALUES ('A-1', 3650, 'PAID', '2024-11-20 09:15:00'),
		('A-2', 12000, 'PAID', '2024-11-20 12:40:12'), ('A-9', 5, 'PAID', '2024-11-20 13:00:00'), ('A-8', 7, 'unpaid', NULL), ('A-0', 7, 'PAID', '2024-11-18 13:00:00')`)
	if err := errors.Join(err, db.Close()); err != nil {
		t.Fatal(err)
	}
	before := w.contents("shop.db")
	query := func(text string) string {
		return w.compare(exitFailure, "acme_20241120.csv", "--orders-db", "sqlite:shop.db", "--orders-zone", "Asia/Shanghai", "--query", text)
	}
	out := query("SELECT no AS order_no, cents AS amount_minor, status, paid_at FROM orders")
	if w.says(out, "3 paid orders, 3 statement lines, 2 matched", "unresolved differences: 2", "need not list: 1;"); strings.Contains(out, "warning") {
		t.Error(out)
	}
	w.says(string(w.contents("report.html")), "<td>long</td><td>open</td><td>A-9</td>", "<td>short</td><td>open</td><td>&lt;A-3&gt;</td>")
	w.says(query("DELETE FROM orders RETURNING no"), "readonly")
	if _, err := os.Stat(filepath.Join(w.dir, "recon.db")); err == nil || !bytes.Equal(before, w.contents("shop.db")) {
		t.Error("the comparison kept state or changed the orders")
	}
}

func TestErrorsOfAComparisonNameTheFlagThatHelps(t *testing.T) {
	w := newReconWorld(t)
	const titles = "order_no,amount_minor,status,paid_at\n"
	for _, c := range [][3]string{
		{"export (1).csv", "A-1,3650,paid,2024-11-20 09:15:00\n", "--day"},
		{"acme_20241120.csv", "caf\xe9,3650,paid,2024-11-20 09:15:00\n", "--orders-encoding"},
		{"acme_20241120.csv", "A-1,3650,paid,11/20/2024 09:15\n", "--orders-time"},
	} {
		w.write(c[0], comparedStatement)
		w.write("orders.csv", titles+c[1])
		out := w.compare(exitFailure, c[0], "--orders", "orders.csv")
		if w.says(out, c[2]); strings.Contains(out, "mapping's") {
			t.Error(out)
		}
	}
}

func TestASymbolOfAnotherCurrencyIsRefused(t *testing.T) {
	w := newReconWorld(t)
	w.write("acme_20241120.csv", "m,A-1,3650,OK,2024-11-20T01:15:00Z\nT,1,3650\n")
	for amount, code := range map[string]int{"¥36.50": 0, "36.50 ￥": 0, "€36.50": exitFailure, "$36.50": exitFailure, "36.50£": exitFailure} {
		w.write("orders.csv", "order_no,amount,currency,status,paid_at\nA-1,"+amount+",CNY,paid,2024-11-20T01:15:00Z\n")
		if out := w.compare(code, "acme_20241120.csv", "--orders", "orders.csv"); code != 0 {
			w.says(out, "symbol of another currency than CNY")
		}
	}
}

func TestAnUnfinishedDayIsComparedOnlyOnRequest(t *testing.T) {
	w := newReconWorld(t)
	// Noon tomorrow belongs to tomorrow's statement at any time of day: the mapping ends a day at 22:00 UTC.
	at := time.Now().UTC().Truncate(24 * time.Hour).Add(36 * time.Hour)
	name := "acme_" + at.Format("20060102") + ".csv"
	w.write(name, "m,A-1,3650,OK,"+at.Format(time.RFC3339)+"\nT,1,3650\n")
	w.write("orders.csv", "order_no,amount_minor,status,paid_at\nA-1,3650,paid,"+at.Format(time.RFC3339)+"\n")
	w.says(w.compare(exitFailure, name, "--orders", "orders.csv"), "incomplete")
	w.says(w.compare(0, name, "--orders", "orders.csv", "--partial"), "1 matched")
	w.says(string(w.contents("report.html")), "compare it again after that")
}

func TestOwnOrdersAreComparedFromCSV(t *testing.T) {
	w := newReconWorld(t)
	w.write("download.csv", comparedStatement)
	orders := "Merchant;Ref;Amount;Status;Paid at\nm;A-1;36,5;done;2024-11-20 01:15\nm;A-2;120;done;2024-11-20 04:40\nm;%s;8,99;done;2024-11-20 10:05\n"
	compare := func(want int, rows string, more ...string) string {
		w.write("orders.csv", rows)
		return w.compare(want, append([]string{"download.csv", "--day", "2024-11-20", "--orders", "orders.csv"}, more...)...)
	}
	flags := []string{"--column", "order_no=Ref", "--status", "DONE=paid"}
	clean := fmt.Sprintf(orders, "<A-3>")
	w.says(compare(exitOK, clean, flags...), "3 matched")
	w.says(compare(exitFailure, clean), `no column titled ["order_no"]`, "--column")
	w.says(compare(exitFailure, clean, flags[:2]...), `line 2: state: "done"`, "--status")
	w.says(compare(exitFailure, fmt.Sprintf(orders, "A-1"), flags...), `line 4: order "m A-1" is listed as paid twice`)
	w.says(compare(exitFailure, fmt.Sprintf(orders, "a3"), flags...), "; download.csv line 3 (case", "it may be our order m a3", "m <A-3>")
	w.says(compare(exitFailure, clean+"m;late;1;done;2024-11-20 21:59\n", flags...), "m late", "next day's statement")
	w.says(compare(exitFailure, clean, append(flags, "--orders-zone", "Europe/Berlin")...), "warning: 3 of 3 matched lines")
	w.says(compare(exitUsage, clean, "--csv", "orders.csv"), "would overwrite")
}

func TestAFailedDryRunSuggestsADryRun(t *testing.T) {
	w := newReconWorld(t)
	w.write("outbox/acme_20241120.csv", "T,0,0\n")
	w.write("outbox/acme_20241122.csv", "T,0,0\n")
	w.do(exitOK, "fetch")
	w.do(exitOK, "load")
	w.do(exitFailure, "run", "--day", "2024-11-20")
	w.says(w.do(exitFailure, "run", "--day", "2024-11-22", "--dry-run"), " --dry-run\n")
}

func TestAMappingWithoutAZoneWarnsAndRefundsNothing(t *testing.T) {
	w := newReconWorld(t)
	w.write("mapping.yaml", strings.Replace(string(w.contents("mapping.yaml")), "zone: UTC\n", "", 1))
	w.write("outbox/acme_20241120.csv", w.lacking())
	w.says(w.do(exitFailure, "watch", "--once"), "warning: the mapping has no zone", "not refunded automatically")
	w.untouched()
}

func TestLoadNamesTheFirstUnreadableLine(t *testing.T) {
	w := newReconWorld(t)
	w.write("acme_20241120.csv", paidLine+"m,2,250,OK,20.11.2024\nT,2,350\n")
	w.says(w.do(exitOK, "load", filepath.Join(w.dir, "acme_20241120.csv")), `The first is line 2: time: "20.11.2024"`)
}
