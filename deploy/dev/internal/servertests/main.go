// Command servertests keeps `make test-servers` from repeating what `make test` has run.
//
//	servertests run DIR...   prints a pattern for go test -run that selects the tests that can use a real server
//	servertests skip DIR...  prints a pattern for -skip that leaves out the SQLite cases of the tests that need no build tag
//
// A test can use a server if its file has the build tag "servers", or if it refers, through any chain of declarations in the
// package's test files, to a variable that such a file sets in an init function. Names are compared without their types
// or scopes. That can only select too many tests.
package main

import (
	"errors"
	"fmt"
	"go/ast"
	"go/build/constraint"
	"go/parser"
	"go/token"
	"log"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

var testName = regexp.MustCompile(`^(Test|Fuzz|Example)`)

func main() {
	log.SetFlags(0)
	if len(os.Args) < 3 || os.Args[1] != "run" && os.Args[1] != "skip" {
		log.Fatal("usage: servertests run|skip DIR...")
	}
	var all selection
	for _, dir := range os.Args[2:] {
		if err := all.add(dir); err != nil {
			log.Fatalf("servertests: %s: %v", dir, err)
		}
	}
	if os.Args[1] == "run" {
		fmt.Println(all.runPattern())
	} else {
		fmt.Println(all.skipPattern())
	}
}

// selection has the tests that can use a server. tagged has those of them that are compiled only with the build tag.
type selection struct{ tests, tagged []string }

func (s selection) runPattern() string { return anyOf(s.tests) }

// skipPattern applies to all packages, so it leaves out a name that is tagged in any of them.
func (s selection) skipPattern() string {
	untagged := slices.DeleteFunc(slices.Clone(s.tests), func(name string) bool { return slices.Contains(s.tagged, name) })
	return anyOf(untagged) + "/^(SQLite|sqlite)$"
}

func anyOf(names []string) string {
	return "^(" + strings.Join(slices.Compact(slices.Sorted(slices.Values(names))), "|") + ")$"
}

// references has the identifiers that each top-level declaration of a package's tests mentions.
type references map[string][]string

// add selects the tests of a package.
func (s *selection) add(dir string) error {
	paths, err := filepath.Glob(filepath.Join(dir, "*_test.go"))
	if err != nil {
		return err
	}
	if len(paths) == 0 {
		return errors.New("it has no tests")
	}
	all, usesServer := references{}, map[string]bool{}
	var tagged []string
	for _, path := range paths {
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.ParseComments|parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		declared := referencesOf(file)
		for name, mentioned := range declared {
			all[name] = append(all[name], mentioned...)
		}
		if !needsServers(file) {
			continue
		}
		tagged = slices.AppendSeq(tagged, maps.Keys(declared))
		for _, name := range setByInit(file) {
			usesServer[name] = true
		}
	}
	all.spread(usesServer)
	for name := range all {
		isTest := testName.MatchString(name) && name != "TestMain"
		isSelected := usesServer[name] || slices.Contains(tagged, name) || slices.Contains(tagged, "TestMain")
		if isTest && isSelected {
			s.tests = append(s.tests, name)
		}
	}
	s.tagged = append(s.tagged, tagged...)
	return nil
}

// spread marks every declaration that refers to a marked one.
func (r references) spread(marked map[string]bool) {
	for hasGrown := true; hasGrown; {
		hasGrown = false
		for name, mentioned := range r {
			if !marked[name] && slices.ContainsFunc(mentioned, func(other string) bool { return marked[other] }) {
				marked[name], hasGrown = true, true
			}
		}
	}
}

func needsServers(file *ast.File) bool {
	return slices.ContainsFunc(file.Comments, func(group *ast.CommentGroup) bool {
		line := group.List[0].Text
		return constraint.IsGoBuild(line) && strings.Contains(line, "servers")
	})
}

func referencesOf(file *ast.File) references {
	found := references{}
	add := func(name *ast.Ident, node ast.Node) {
		if name.Name != "_" {
			found[name.Name] = append(found[name.Name], identifiersIn(node)...)
		}
	}
	ast.Inspect(file, func(node ast.Node) bool {
		switch declaration := node.(type) {
		case *ast.FuncDecl:
			add(declaration.Name, declaration)
		case *ast.TypeSpec:
			add(declaration.Name, declaration)
		case *ast.ValueSpec:
			for _, name := range declaration.Names {
				add(name, declaration)
			}
		default:
			return true
		}
		return false
	})
	return found
}

// setByInit returns the variables to which a file's init functions assign, such as a table of databases.
func setByInit(file *ast.File) (names []string) {
	for _, declaration := range file.Decls {
		if function, isFunction := declaration.(*ast.FuncDecl); !isFunction || function.Name.Name != "init" {
			continue
		}
		for node := range ast.Preorder(declaration) {
			if assignment, isAssignment := node.(*ast.AssignStmt); isAssignment && assignment.Tok != token.DEFINE {
				for _, target := range assignment.Lhs {
					names = append(names, identifiersIn(target)...)
				}
			}
		}
	}
	return names
}

func identifiersIn(root ast.Node) (names []string) {
	for node := range ast.Preorder(root) {
		if identifier, isIdentifier := node.(*ast.Ident); isIdentifier {
			names = append(names, identifier.Name)
		}
	}
	return names
}
