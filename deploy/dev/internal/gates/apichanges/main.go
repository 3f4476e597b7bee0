// Command apichanges prints the incompatible changes between two files of "apidiff -m -w".
// Unlike the apidiff command, it follows a released alias into another package, and compares the type that it finds there.
// It is a separate module so that users' module graphs do not include apidiff.
package main

import (
	"archive/zip"
	"bytes"
	"errors"
	"fmt"
	"go/token"
	"go/types"
	"io/fs"
	"log"
	"os"
	"strings"

	"golang.org/x/exp/apidiff"
	"golang.org/x/tools/go/gcexportdata"
)

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: apichanges OLD NEW")
	}
	old, oldErr := readAPI(os.Args[1])
	current, currentErr := readAPI(os.Args[2])
	if err := errors.Join(oldErr, currentErr); err != nil {
		log.Fatal(err)
	}
	released := map[string]bool{}
	for _, name := range exportedTypes(old) {
		released[fullName(name)] = true
	}
	undoMoves(old, released)
	undoMoves(current, released)
	if err := apidiff.ModuleChanges(old, current).TextIncompatible(os.Stdout, false); err != nil {
		log.Fatal(err)
	}
}

// readAPI returns the importable packages. The archive has the module's path, and the export data of each package as PATH.x.
func readAPI(file string) (_ *apidiff.Module, err error) {
	archive, err := zip.OpenReader(file)
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", file, err)
	}
	defer func() { err = errors.Join(err, archive.Close()) }()
	module := &apidiff.Module{}
	positions, imports := token.NewFileSet(), map[string]*types.Package{} // shared, so that each type has one object
	for _, entry := range archive.File {
		data, err := fs.ReadFile(archive, entry.Name)
		if err != nil {
			return nil, fmt.Errorf("read %s: %w", file, err)
		}
		if entry.Name == "module" {
			module.Path = string(data)
			continue
		}
		pkg, err := gcexportdata.Read(bytes.NewReader(data), positions, imports, strings.TrimSuffix(entry.Name, ".x"))
		if err != nil {
			return nil, fmt.Errorf("read %s: %w", file, err)
		}
		if pkg.Name() != "main" && !strings.Contains(pkg.Path()+"/", "/internal/") {
			module.Packages = append(module.Packages, pkg)
		}
	}
	return module, nil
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
