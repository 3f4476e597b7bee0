//go:build servers

package main

import (
	"strings"
	"testing"
)

func TestScriptsAreLintedAndTypeChecked(t *testing.T) {
	t.Parallel()
	repo := t.TempDir()
	writeFiles(t, repo, map[string]string{
		"web/tsconfig.json": `{"compilerOptions": {"allowJs": true, "checkJs": true, "noEmit": true, "strict": true, "types": [], "lib": ["es2025"]}}`,
		"web/untyped.js":    "export const twice = (n) => n * 2;\n",
		"stray.js":          "debugger;\n",
	})
	got, err := lint(t.Context(), repo, []string{"web/untyped.js", "stray.js"})
	for _, want := range []string{"implicitly has an 'any' type", "no-debugger", "stray.js: no tsconfig.json"} {
		if err != nil || !strings.Contains(strings.Join(got, "\n"), want) {
			t.Errorf("want %q in %q, %v", want, got, err)
		}
	}
}
