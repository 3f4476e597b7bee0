package config

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
)

func TestSpreadJournalSettings(t *testing.T) {
	const a, b = "postgres://u:hunter2@db/a", "postgres://u:hunter2@db1,db2/b"
	dir := t.TempDir()
	files := []string{dir + "/a", dir + "/b"}
	if err := errors.Join(os.WriteFile(files[0], []byte(a+"\n"), 0o600), os.WriteFile(files[1], []byte(b), 0o600)); err != nil {
		t.Fatal(err)
	}
	c, err := (&Config{JournalDatabaseFiles: files}).WithSecrets()
	if err != nil || !slices.Equal(c.JournalAddresses(), []string{a, b}) || CheckJournalDatabases(c.JournalDatabases) != nil || strings.Contains(c.Print(), "hunter2") {
		t.Errorf("%v: %s", err, c.Print())
	}
	for want, c := range map[string]Config{
		"list 2 to 64":               {JournalDatabases: []string{a}},
		"0 and 2 are the same":       {JournalDatabases: []string{a, b, a}},
		"1 is not a postgres":        {JournalDatabases: []string{a, "sqlite:j"}},
		"1 is not a URL":             {JournalDatabases: []string{a, a + "%"}},
		"all PostgreSQL":             {JournalDatabases: []string{a, "mysql://db/b"}},
		"either --journal-url":       {JournalDatabaseFiles: files, JournalUrl: a},
		"either --journal-databases": {JournalDatabaseFiles: files, JournalDatabases: []string{a, b}},
		"journal-database-files: ":   {JournalDatabaseFiles: []string{files[0], dir + "/missing"}},
	} {
		if got := fmt.Sprint(c.Check()); !strings.Contains(got, want) || strings.Contains(got, "hunter2") {
			t.Errorf("want %q and no password in: %s", want, got)
		}
	}
}
