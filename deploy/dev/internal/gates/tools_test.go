//go:build servers

package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// These tests run the real tools on small modules, to show that each gate can fail.

const goMod = "module example.test/m\n\ngo 1.26\n"

func writeFiles(t *testing.T, dir string, files map[string]string) string {
	t.Helper()
	for name, text := range files {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func git(t *testing.T, dir string, args ...string) string {
	t.Helper()
	out, err := output(t.Context(), dir, "git", append([]string{"-c", "user.name=test", "-c", "user.email=test@example.test", "-c", "commit.gpgsign=false"}, args...)...)
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(out)
}

func commit(t *testing.T, repo string, files map[string]string) string {
	t.Helper()
	git(t, writeFiles(t, repo, files), "init")
	git(t, repo, "add", ".")
	git(t, repo, "commit", "-m", "test")
	return git(t, repo, "rev-parse", "HEAD")
}

// wantFindings checks that there is exactly one finding for each wanted text.
func wantFindings(t *testing.T, got []string, err error, want ...string) {
	t.Helper()
	all := strings.Join(got, "\n")
	if err != nil || len(got) != len(want) {
		t.Fatalf("want %q, got error %v and findings:\n%s", want, err, all)
	}
	for _, text := range want {
		if !strings.Contains(all, text) {
			t.Errorf("no finding contains %q:\n%s", text, all)
		}
	}
}

func TestLintReportsEveryNewFileAndNoOldOne(t *testing.T) {
	t.Parallel()
	config, err := os.ReadFile("../../../../.golangci.yml")
	if err != nil {
		t.Fatal(err)
	}
	const unchecked = "package m\n\nfunc init() {\n\tf := func() error { return nil }\n\tf()\n}\n"
	// The second checkout has the same content, so golangci-lint may answer from its cache.
	for range 2 {
		repo := t.TempDir()
		base := commit(t, repo, map[string]string{"go.mod": goMod, ".golangci.yml": string(config), "old.go": "package m\n"})
		commit(t, repo, map[string]string{"old.go": unchecked, "committed.go": unchecked})
		writeFiles(t, repo, map[string]string{
			"untracked_test.go": unchecked,
			"tagged.go":         "//go:build chaos\n\n" + unchecked,
			"nested/go.mod":     goMod,
			"nested/module.go":  unchecked,
			"client.rb":         "",
			"notes.md":          "",
		})
		files, err := addedFiles(t.Context(), repo, base)
		if err != nil {
			t.Fatal(err)
		}
		got, err := lint(t.Context(), repo, files)
		wantFindings(t, got, err, "committed.go:5", "untracked_test.go:5", "tagged.go:7", "nested/module.go:5", "client.rb: .rb files have no linter")

		writeFiles(t, repo, map[string]string{"old.go": "package m\n\nvar _ = missing\n"})
		got, err = lint(t.Context(), repo, []string{"committed.go"})
		wantFindings(t, got, err, "undefined: missing")
	}
}

func TestAShallowCloneFetchesTheBaseline(t *testing.T) {
	t.Parallel()
	origin, clone := t.TempDir(), t.TempDir()
	base := commit(t, origin, map[string]string{"old": ""})
	commit(t, origin, map[string]string{"new": ""})
	git(t, clone, "clone", "--depth=1", "file://"+origin, ".")
	got, err := addedFiles(t.Context(), clone, base)
	wantFindings(t, got, err, "new")
	if _, err := addedFiles(t.Context(), clone, "0123abc"); err == nil || !strings.Contains(err.Error(), "0123abc is not in this clone") {
		t.Errorf("unknown baseline: %v", err)
	}
}

// recordAPI returns the file of writeAPI for a module with these files.
func recordAPI(t *testing.T, files map[string]string) string {
	t.Helper()
	api := filepath.Join(t.TempDir(), "api")
	if err := writeAPI(t.Context(), writeFiles(t, t.TempDir(), files), api); err != nil {
		t.Fatal(err)
	}
	return api
}

func TestAPIChanges(t *testing.T) {
	t.Parallel()
	released := recordAPI(t, map[string]string{
		"go.mod":          goMod,
		"a/a.go":          "package a\nfunc Kept() {}\nfunc Removed() {}\nfunc Changed(int) {}\n",
		"gone/gone.go":    "package gone\n",
		"internal/i/i.go": "package i\nfunc Private() {}\n",
		"cmd/c/c.go":      "package main\ntype T struct{}\nfunc (*T) M() {}\nfunc Private() {}\nfunc main() {}\n",
	})
	current := recordAPI(t, map[string]string{
		"go.mod":          goMod,
		"a/a.go":          "package a\nfunc Kept() {}\nfunc Added() {}\nfunc Changed(string) {}\n",
		"internal/i/i.go": "package i\n",
		"cmd/c/c.go":      "package main\ntype T struct{}\nfunc main() {}\n",
	})
	got, err := apiChanges(t.Context(), released, current)
	wantFindings(t, got, err, "Removed: removed", "Changed: changed", "gone: removed")
}

func TestAMovedTypeIsComparedLikeAnUnmovedOne(t *testing.T) {
	t.Parallel()
	const declarations = `
type Record struct{ Gone, Kept int; Retyped int32 }
func (Record) Dropped() {}
func (*Record) Changed(int) {}
type Asker interface{ Ask(Record) }
type Key struct{ hidden int }
type Class int
const First Class = 1
type Twin int
`
	const aliases = `import "example.test/m/internal/i"
type (Record = i.Record; Asker = i.Asker; Key = i.Key; Class = i.Class; Twin = i.Twin)
const First = i.First
`
	record := func(public string, edits ...string) string {
		edit := strings.NewReplacer(edits...).Replace
		return recordAPI(t, map[string]string{
			"go.mod":                goMod,
			edit("internal/i/i.go"): edit("package i\n" + declarations),
			"a/a.go":                edit("package a\n" + public + "func Takes(Class) {}\n"),
			"b/b.go":                edit("package b\nimport \"example.test/m/a\"\nfunc Elsewhere(a.Class) {}\n"),
		})
	}
	breaks := []string{"Gone, ", "", "int32", "int64", "Dropped", "dropped", "Changed(int)", "Changed(string)",
		"Ask(Record)", "Ask(Record); More()", "hidden int", "hidden []int", "= 1", "= 2", "Class)", "Twin)"}
	unmoved, moved, movedAndBroken := record(declarations), record(aliases), record(aliases, breaks...)
	got, err := apiChanges(t.Context(), unmoved, moved)
	wantFindings(t, got, err)
	for name, pair := range map[string][2]string{
		"unmoved":                   {unmoved, record(declarations, breaks...)},
		"moved since the release":   {unmoved, movedAndBroken},
		"moved to a public package": {unmoved, record(aliases, append(breaks, "internal/", "public/")...)},
		"moved before the release":  {moved, movedAndBroken},
	} {
		t.Run(name, func(t *testing.T) {
			got, err := apiChanges(t.Context(), pair[0], pair[1])
			wantFindings(t, got, err, "Record.Gone: removed", "Record.Retyped: changed", "Dropped: removed", "Changed: changed",
				"More: added", "Key: old is comparable, new is not", "First: value changed", "Takes: changed", "Elsewhere: changed")
		})
	}
}

func TestProtobufChanges(t *testing.T) {
	t.Parallel()
	message := func(fields string) map[string]string {
		return map[string]string{"a.proto": `syntax = "proto3"; message M {` + fields + "}"}
	}
	base := writeFiles(t, t.TempDir(), message("string gid = 1;"))
	got, err := protobufChanges(t.Context(), base, writeFiles(t, t.TempDir(), message("string gid = 1; int64 added = 2;")))
	wantFindings(t, got, err)
	got, err = protobufChanges(t.Context(), base, writeFiles(t, t.TempDir(), message("string gid = 2;")))
	wantFindings(t, got, err, `"gid" on message "M" was deleted`)
}
