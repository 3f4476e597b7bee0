package main

import (
	"bytes"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/sqldb"
)

func TestATableIsDraftedCheckedAndGuarded(t *testing.T) {
	address, file := "sqlite:"+filepath.Join(t.TempDir(), "db"), filepath.Join(t.TempDir(), "cards.yaml")
	table := func(code int, want string, args ...string) []byte {
		t.Helper()
		var out bytes.Buffer
		if got := run(t.Context(), slices.Concat([]string{"table"}, args, []string{"--db", address}), &out, &out); got != code || !strings.Contains(out.String(), want) {
			t.Fatalf("%v exits with %d, want %d and %q:\n%s", args, got, code, want, &out)
		}
		return out.Bytes()
	}
	table(1, "no such file", "draft", "--table", "cards")
	db, _, err := sqldb.Open(t.Context(), address)
	noError(t, err)
	defer func() { noError(t, db.Close()) }()
	_, err = db.Exec("CREATE TABLE cards (id integer PRIMARY KEY, balance decimal(9,2) NOT NULL, owner text NOT NULL); INSERT INTO cards VALUES (1, 2.5, 'Ann')")
	noError(t, err)
	table(1, "does not exist", "draft", "--table", "card")
	table(1, `no integer or decimal column "owner"`, "draft", "--table", "cards", "--counters", "owner")
	draft := table(0, "balance: {type: decimal, scale: 2, min: 0}", "draft", "--table", "cards")
	noError(t, os.WriteFile(file, bytes.Replace(draft, []byte("  owner:"), []byte("#"), 1), 0o600))
	table(1, `obstacle: column "owner"`, "check", "--config", file)
	noError(t, os.WriteFile(file, draft, 0o600))
	table(0, "fits table", "check", "--config", file)
	for _, step := range []struct {
		flag, want string
		isGuarded  bool
	}{{"--print", "CREATE TRIGGER", false}, {"--remove=false", "is guarded", true}, {"--remove=false", "is guarded", true}, {"--remove", "no guard", false}} {
		table(0, step.want, "guard", "--config", file, step.flag)
		if _, err := db.Exec("UPDATE cards SET balance = balance + 1"); (err != nil) != step.isGuarded {
			t.Errorf("an update after %s: %v", step.flag, err)
		}
	}
}

func TestADatabaseIsNamedInAFile(t *testing.T) {
	dir := t.TempDir()
	address, file, empty := "sqlite:"+filepath.Join(dir, "db"), filepath.Join(dir, "url"), filepath.Join(dir, "empty")
	db, _, err := sqldb.Open(t.Context(), address)
	noError(t, err)
	_, err = db.Exec("CREATE TABLE users (id text PRIMARY KEY, team text)")
	noError(t, errors.Join(err, db.Close(), os.WriteFile(file, []byte(address+"\n"), 0o600), os.WriteFile(empty, nil, 0o600)))
	draft := []string{"table", "draft", "--table", "users", "--no-counters"}
	for want, args := range map[string][]string{
		"replace: {team:":             slices.Concat(draft, []string{"--db-file", file}),
		"either --db or --db-file":    slices.Concat(draft, []string{"--db-file", file, "--db", address}),
		"give --db-file only once":    slices.Concat(draft, []string{"--db-file", file, "--db-file", file}),
		"must have one line of UTF-8": slices.Concat(draft, []string{"--db-file", empty}),
		"up to date":                  {"migrate", "wallet", "--db-file", file},
	} {
		var out bytes.Buffer
		if run(t.Context(), args, &out, &out); !strings.Contains(out.String(), want) {
			t.Errorf("%v printed %s, want %q", args, &out, want)
		}
	}
}

func TestMySQLsGuardIsPrintedForItsClient(t *testing.T) {
	for want, command := range map[string]tableGuardCmd{"DELIMITER //\nA; B //\nC //\nDELIMITER ;\n": {}, "A; B;\nC;\n": {NoDelimiter: true}} {
		var out bytes.Buffer
		noError(t, command.print(&out, slog.New(slog.DiscardHandler), sqldb.Dialect{Dialect: barrier.MySQL}, []string{"A; B", "C"}))
		if out.String() != want {
			t.Errorf("got %q, want %q", &out, want)
		}
	}
}
