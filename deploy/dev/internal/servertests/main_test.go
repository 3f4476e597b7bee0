package main

import (
	"os"
	"path/filepath"
	"testing"
)

const plainTests = `package p
var databases = map[string]string{"SQLite": ""}
type fixture struct{}
func (fixture) onEach() { _ = databases }
func helper() { fixture{}.onEach() }
func TestThroughHelpers() { helper() }
func TestDirectly() { _ = databases }
func TestWithoutAServer() { _ = 1 }
`

func selectFrom(t *testing.T, tagged string) (s selection) {
	dir := t.TempDir()
	for name, source := range map[string]string{"plain_test.go": plainTests, "servers_test.go": "//go:build servers\n\npackage p\n" + tagged} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(source), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.add(dir); err != nil {
		t.Fatal(err)
	}
	return s
}

func TestEveryTestThatCanReachAServerIsSelected(t *testing.T) {
	for tagged, want := range map[string]string{
		`func TestTagged() {}`:                         "^(TestTagged)$",
		`func init() { databases["PostgreSQL"] = "" }`: "^(TestDirectly|TestThroughHelpers)$",
		`func TestMain() {}`:                           "^(TestDirectly|TestThroughHelpers|TestWithoutAServer)$",
	} {
		if got := selectFrom(t, tagged).runPattern(); got != want {
			t.Errorf("with %s: %s, want %s", tagged, got, want)
		}
	}
}

func TestATaggedTestKeepsItsSQLiteCase(t *testing.T) {
	s := selectFrom(t, `func init() { databases["PostgreSQL"] = "" }; func TestTagged() { helper() }`)
	if got, want := s.skipPattern(), "^(TestDirectly|TestThroughHelpers)$/^(SQLite|sqlite)$"; got != want {
		t.Errorf("%s, want %s", got, want)
	}
}

func TestADirectoryWithoutTestsIsAnError(t *testing.T) {
	if err := new(selection).add(t.TempDir()); err == nil {
		t.Error("a misspelled package would select nothing")
	}
}
