// Package golden records a service's transactions, rows and answers in tests, and compares them with a file.
package golden

import (
	"database/sql"
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
)

var update = flag.Bool("update", false, "rewrite the golden files")

// Compare fails the test at the first line in which text differs from a file. With -update it rewrites the file.
func Compare(t testing.TB, path, text string) {
	t.Helper()
	if *update {
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	stored, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if difference := Difference(text, string(stored)); difference != "" {
		t.Fatalf("%s: %s\nIf the change is intended, run the test with -update.", path, difference)
	}
}

// Difference describes the first line in which two texts differ. It returns "" if they are equal.
func Difference(got, want string) string {
	const end = "(the end)"
	gotLines, wantLines := append(strings.Split(got, "\n"), end), append(strings.Split(want, "\n"), end)
	for i := range min(len(gotLines), len(wantLines)) {
		if gotLines[i] != wantLines[i] {
			return fmt.Sprintf("line %d is\n%s\nwant\n%s", i+1, gotLines[i], wantLines[i])
		}
	}
	return ""
}

// Transaction returns one line for a transaction, and one for each branch.
func Transaction(tx client.Tx) string {
	text := fmt.Sprintf("  tx %s global=%t %v\n", tx.Gid, tx.Options.Durability == client.Global, tx.Labels)
	for _, b := range tx.Branches {
		text += fmt.Sprintf("    %s %s %s after=%v %s\n", b.ID, b.Try, b.Account, b.After, b.Payload)
	}
	return text
}

// Rows returns every column of a table's rows, ordered by id.
func Rows(t testing.TB, db *sql.DB, table string) string {
	t.Helper()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatalf("read %s: %v", table, err)
		}
	}
	rows, err := db.QueryContext(t.Context(), "SELECT * FROM "+table+" ORDER BY id")
	check(err)
	defer func() { check(rows.Close()) }()
	columns, err := rows.Columns()
	check(err)
	text := "table " + table + ": " + strings.Join(columns, " | ") + "\n"
	values, targets := make([]string, len(columns)), make([]any, len(columns))
	for i := range values {
		targets[i] = &values[i]
	}
	for rows.Next() {
		check(rows.Scan(targets...))
		text += "  " + strings.Join(values, " | ") + "\n"
	}
	check(rows.Err())
	return text
}
