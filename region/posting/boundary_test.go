package posting

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/region/protocol"
)

var (
	// tools play clients and participants, or check them independently of the product.
	tools = []string{"coordinator/bench/", "coordinator/demo/", "coordinator/dtmwire/dtmwiretest/", "participants/participanttest/", "region/journal/sample/"}
	// routeOwners define routes. All but the first are below package protocol, or generated.
	routeOwners = []string{"region/protocol/", "region/history/protocol.go", "region/plans/plans.go", "region/storecheck/request.go",
		"coordinator/txn/failover.go", "participants/branch/batchpb/doc.go"}
	// callOwners build branch calls, or put them on the wire.
	callOwners = []string{"region/posting/", "region/protocol/", "coordinator/engine/", "coordinator/invoke/"}

	routePattern = regexp.MustCompile("(^.|[ s])(" + strings.Join(protocol.Routes(0), "|") + `)\b`)
	callPattern  = regexp.MustCompile(`branch_id=|^"/[cC]onfirm"$|^"Lockstep-Repair"$`)
)

func under(file string, prefixes []string) bool {
	return slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(file, prefix) })
}

// violations returns the places where a source file spells out a route or builds a branch call.
func violations(t *testing.T, file string, source []byte) (found []string) {
	t.Helper()
	positions := token.NewFileSet()
	parsed, err := parser.ParseFile(positions, file, source, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	mayCall := under(file, callOwners) || strings.HasPrefix(file, "participants/") // A participant reads the calls.
	ast.Inspect(parsed, func(node ast.Node) bool {
		report := func(what string) { found = append(found, fmt.Sprintf("%s: %s", positions.Position(node.Pos()), what)) }
		switch n := node.(type) {
		case *ast.BasicLit:
			if routePattern.MatchString(n.Value) && !under(file, routeOwners) {
				report("use the route's constant in region/protocol")
			}
			if callPattern.MatchString(n.Value) && !mayCall {
				report("get the call from posting.Decide, and its addresses from protocol.Sibling")
			}
		case *ast.KeyValueExpr:
			if key, ok := n.Key.(*ast.Ident); ok && key.Name == "OpWord" && !mayCall {
				report("get the call from posting.Decide")
			}
		case *ast.AssignStmt:
			for _, target := range n.Lhs {
				if field, ok := target.(*ast.SelectorExpr); ok && slices.Contains([]string{"OpWord", "Resent"}, field.Sel.Name) && !mayCall {
					report("do not change a call that posting.Decide has made")
				}
			}
		}
		return true
	})
	return found
}

func TestOnlyTheirOwnersSpellOutRoutesAndBuildBranchCalls(t *testing.T) {
	t.Parallel()
	module := os.DirFS("../..")
	for _, root := range []string{"coordinator", "region", "participants"} {
		err := fs.WalkDir(module, root, func(file string, _ fs.DirEntry, err error) error {
			if err != nil || path.Ext(file) != ".go" || strings.HasSuffix(file, "_test.go") || under(file, tools) {
				return err
			}
			source, err := fs.ReadFile(module, file)
			if err != nil {
				return err
			}
			for _, violation := range violations(t, file, source) {
				t.Error(violation)
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}

func TestEachKindOfViolationIsFound(t *testing.T) {
	t.Parallel()
	for _, statement := range []string{
		`get(base + "/lockstep/inspect")`, `mux.Handle("POST /lockstep/read", h)`, `fmt.Sprintf("%s/lockstep/holds?after=%s", a, b)`,
		`send(&engine.Call{OpWord: "apply"})`, `c.URL, c.OpWord = u, "hold"`, `get(u + "?branch_id=" + id)`, `strings.CutSuffix(u, "/confirm")`,
	} {
		if found := violations(t, "region/other/x.go", []byte("package other\nfunc f() {"+statement+"}")); len(found) != 1 {
			t.Errorf("%s: found %q", statement, found)
		}
	}
}
