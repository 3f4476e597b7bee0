//go:build servers

package main

import (
	"os"
	"path/filepath"
	"testing"
)

func TestJavaLintCoversTestsAndStrayFiles(t *testing.T) {
	t.Parallel()
	const source = javaProject + "/src/test/java/A.java"
	repo, files := t.TempDir(), map[string]string{source: "import java.util.List;\nclass A { }\n"}
	for _, name := range []string{"pom.xml", "checkstyle.xml"} {
		text, err := os.ReadFile(filepath.Join("../../../..", javaProject, name))
		if err != nil {
			t.Fatal(err)
		}
		files[javaProject+"/"+name] = string(text)
	}
	writeFiles(t, repo, files)
	got, err := lint(t.Context(), repo, []string{source, "Stray.java"})
	wantFindings(t, got, err, "UnusedImports", "Stray.java: ")
}
