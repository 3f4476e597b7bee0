//go:build servers

package main

import (
	"strings"
	"testing"
)

func TestPythonAndJavaAreLintedAndTypeChecked(t *testing.T) {
	t.Parallel()
	repo := t.TempDir()
	writeFiles(t, repo, map[string]string{
		"untyped.py":   "import os\n\n\ndef twice(n):\n    return n * 2\n",
		"app/pom.xml":  "<project><modelVersion>4.0.0</modelVersion><groupId>a</groupId><artifactId>a</artifactId><version>0</version></project>",
		"app/Raw.java": "class Raw { java.util.List names; }\n",
		"Stray.java":   "class Stray {}\n",
	})
	got, err := lint(t.Context(), repo, []string{"untyped.py", "app/Raw.java", "Stray.java"})
	for _, want := range []string{"F401", "no-untyped-def", "[rawtypes]", "Stray.java: no pom.xml"} {
		if err != nil || !strings.Contains(strings.Join(got, "\n"), want) {
			t.Errorf("want %q in %q, %v", want, got, err)
		}
	}
}
