// Command apichanges records a module's exported API, and prints the incompatible changes between two records.
// Unlike the apidiff command, it follows a released alias into another package, and compares the type that it finds there.
// It is a separate module so that users' module graphs do not include apidiff.
package main

import (
	"errors"
	"go/types"
	"log"
	"os"
	"strings"

	"golang.org/x/exp/apidiff"
)

func main() {
	const usage = "usage: apichanges record MODULE-DIRECTORY FILE, or apichanges compare OLD-FILE NEW-FILE"
	commands := map[string]func(string, string) error{"record": writeAPI, "compare": compare}
	if len(os.Args) != 4 || commands[os.Args[1]] == nil {
		log.Fatal(usage)
	}
	if err := commands[os.Args[1]](os.Args[2], os.Args[3]); err != nil {
		log.Fatal(err)
	}
}

func compare(oldFile, currentFile string) error {
	old, oldErr := readAPI(oldFile)
	current, currentErr := readAPI(currentFile)
	if err := errors.Join(oldErr, currentErr); err != nil {
		return err
	}
	released := map[string]bool{}
	for _, name := range exportedTypes(old) {
		released[fullName(name)] = true
	}
	undoMoves(old, released)
	undoMoves(current, released)
	return apidiff.ModuleChanges(old, current).TextIncompatible(os.Stdout, false)
}

// undoMoves gives the package and name of a released alias to its target, unless the target's own name is released too.
// apidiff compares a package's own types member by member, but all others only by name.
func undoMoves(module *apidiff.Module, released map[string]bool) {
	for _, alias := range exportedTypes(module) {
		target, ok := types.Unalias(alias.Type()).(*types.Named)
		if !ok || target != target.Origin() || target.Obj().Pkg() == nil || !released[fullName(alias)] {
			continue
		}
		if name := fullName(target.Obj()); !released[name] && strings.HasPrefix(name, module.Path+"/") {
			*target.Obj() = *types.NewTypeName(alias.Pos(), alias.Pkg(), alias.Name(), target)
		}
	}
}

func exportedTypes(module *apidiff.Module) (all []*types.TypeName) {
	for _, pkg := range module.Packages {
		for _, name := range pkg.Scope().Names() {
			if object, ok := pkg.Scope().Lookup(name).(*types.TypeName); ok && object.Exported() {
				all = append(all, object)
			}
		}
	}
	return all
}

func fullName(name *types.TypeName) string { return name.Pkg().Path() + "." + name.Name() }
