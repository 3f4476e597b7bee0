package replicated

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// A second reader of these fields would be a second place that judges whether a call is a repeat.
func TestOnlyPackageRepeatReadsTheMarksOfACall(t *testing.T) {
	marks := []string{"Repair", "Resent", "Rerun", "BegunMillis"}
	paths, err := filepath.Glob("*.go")
	if err != nil || len(paths) == 0 {
		t.Fatalf("list the package's files: %v", err)
	}
	files := token.NewFileSet()
	for _, path := range paths {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(files, path, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for node := range ast.Preorder(file) {
			if field, isField := node.(*ast.SelectorExpr); isField && slices.Contains(marks, field.Sel.Name) {
				t.Errorf("%s uses %s; add a rule to repeat.Decide instead", files.Position(field.Pos()), field.Sel.Name)
			}
		}
	}
}
