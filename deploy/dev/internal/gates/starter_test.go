//go:build servers

package main

import (
	"os"
	"path/filepath"
	"testing"
)

func TestTheStartersTestsAreLinted(t *testing.T) {
	t.Parallel()
	const source = starterDir + "/src/test/java/A.java"
	repo, files := t.TempDir(), map[string]string{source: "import java.util.List;\nclass A { }\n"}
	for _, name := range []string{"pom.xml", "checkstyle.xml"} {
		text, err := os.ReadFile(filepath.Join("../../../..", starterDir, name))
		if err != nil {
			t.Fatal(err)
		}
		files[starterDir+"/"+name] = string(text)
	}
	writeFiles(t, repo, files)
	got, err := lint(t.Context(), repo, []string{source})
	wantFindings(t, got, err, "UnusedImports")
}
