//go:build servers

package main

import (
	"maps"
	"slices"
	"testing"
)

func TestJavaAPIChanges(t *testing.T) {
	t.Parallel()
	api := func(sources map[string]string) []string {
		t.Helper()
		dir := writeFiles(t, t.TempDir(), sources)
		if _, err := output(t.Context(), dir, "javac", slices.Collect(maps.Keys(sources))...); err != nil {
			t.Fatal(err)
		}
		declarations, err := javaAPI(t.Context(), dir)
		if err != nil {
			t.Fatal(err)
		}
		return declarations
	}
	before := api(map[string]string{
		"a/A.java":          "package a; public class A { public void kept() {} public void removed() {} protected void changed(int n) {} void hidden() {} }",
		"a/Gone.java":       "package a; public interface Gone {}",
		"a/Hidden.java":     "package a; class Hidden { public void method() {} }",
		"a/internal/I.java": "package a.internal; public class I {}",
	})
	after := api(map[string]string{
		"a/A.java": "package a; public class A { public void kept() {} public void added() {} protected void changed(long n) {} }",
	})
	wantFindings(t, missingDeclarations("Java API", before, after), nil, "removed()", "changed(int)", "interface a.Gone")
}
