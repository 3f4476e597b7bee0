package main

import (
	"archive/zip"
	"bytes"
	"errors"
	"fmt"
	"go/token"
	"go/types"
	"os"
	"strings"

	"golang.org/x/exp/apidiff"
	"golang.org/x/tools/go/gcexportdata"
	"golang.org/x/tools/go/packages"
)

// A record is a zip archive. Its comment is the module's path, and each entry is the export data of the package of that name.

// loadImportable returns the packages that another module can import. It compiles only those and their dependencies.
func loadImportable(dir string) ([]*packages.Package, error) {
	all, err := packages.Load(&packages.Config{Dir: dir, Mode: packages.NeedName}, "./...")
	if err != nil {
		return nil, err
	}
	var paths []string
	for _, pkg := range all {
		isInternal := strings.Contains(pkg.PkgPath+"/", "/internal/")
		if pkg.Name != "main" && !isInternal {
			paths = append(paths, pkg.PkgPath)
		}
	}
	if len(paths) == 0 {
		return nil, errors.New("it has no importable package")
	}
	importable, err := packages.Load(&packages.Config{Dir: dir, Mode: packages.NeedName | packages.NeedTypes | packages.NeedModule}, paths...)
	if err != nil {
		return nil, err
	}
	if packages.PrintErrors(importable) > 0 {
		return nil, errors.New("it does not compile")
	}
	return importable, nil
}

func writeAPI(dir, file string) error {
	importable, err := loadImportable(dir)
	if err != nil {
		return fmt.Errorf("load the module in %s: %w", dir, err)
	}
	var record bytes.Buffer
	archive := zip.NewWriter(&record)
	for _, pkg := range importable {
		entry, err := archive.Create(pkg.PkgPath)
		if err != nil {
			return fmt.Errorf("add %s: %w", pkg.PkgPath, err)
		}
		if err := gcexportdata.Write(entry, pkg.Fset, pkg.Types); err != nil {
			return fmt.Errorf("export %s: %w", pkg.PkgPath, err)
		}
	}
	if err := errors.Join(archive.SetComment(importable[0].Module.Path), archive.Close()); err != nil {
		return fmt.Errorf("finish %s: %w", file, err)
	}
	return os.WriteFile(file, record.Bytes(), 0o644)
}

func readAPI(file string) (_ *apidiff.Module, err error) {
	archive, err := zip.OpenReader(file)
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", file, err)
	}
	defer func() { err = errors.Join(err, archive.Close()) }()
	module := &apidiff.Module{Path: archive.Comment}
	positions, imports := token.NewFileSet(), map[string]*types.Package{} // shared, so that each type has one object
	for _, entry := range archive.File {
		data, err := entry.Open()
		if err != nil {
			return nil, fmt.Errorf("read %s: %w", file, err)
		}
		pkg, err := gcexportdata.Read(data, positions, imports, entry.Name)
		if err := errors.Join(err, data.Close()); err != nil {
			return nil, fmt.Errorf("read %s in %s: %w", entry.Name, file, err)
		}
		module.Packages = append(module.Packages, pkg)
	}
	return module, nil
}
