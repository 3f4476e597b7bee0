package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
)

type changedCmd struct {
	Since string `arg:"" help:"Commit to compare the working tree with."`
}

// programRunners are the packages through which tests start the built programs.
var programRunners = []string{"coordinator/bench/build", "coordinator/internal/upgradetest"}

// goPackage has a package's imports, as directories of the repository.
type goPackage struct {
	imports, testImports []string
	program              bool
}

// Run prints one package on each line.
func (c *changedCmd) Run(ctx context.Context) error {
	edited, editErr := output(ctx, ".", "git", "diff", "--name-only", "--no-renames", "-z", c.Since, "--")
	added, addErr := output(ctx, ".", "git", "ls-files", "--others", "--exclude-standard", "-z")
	packages, err := listPackages(ctx)
	if err := errors.Join(editErr, addErr, err); err != nil {
		return err
	}
	for _, dir := range affected(packages, strings.FieldsFunc(edited+added, func(r rune) bool { return r == 0 })) {
		fmt.Println("./" + dir)
	}
	return nil
}

func listPackages(ctx context.Context) (map[string]goPackage, error) {
	const layout = `{{.Module.Path}}/|{{.ImportPath}}|{{.Name}}|{{join .Imports " "}}|{{join .TestImports " "}} {{join .XTestImports " "}}`
	out, err := output(ctx, ".", "go", "list", "-tags", "servers", "-f", layout, "./...")
	packages := map[string]goPackage{}
	for _, line := range lines(out) {
		module, rest, _ := strings.Cut(line, "|")
		cells := strings.Split(strings.ReplaceAll(rest, module, ""), "|")
		packages[cells[0]] = goPackage{strings.Fields(cells[2]), strings.Fields(cells[3]), cells[1] == "main" && !strings.Contains(cells[0], "bench")}
	}
	return packages, err
}

// affected selects everything for a file that belongs to no package, because any test may read it.
func affected(packages map[string]goPackage, files []string) []string {
	rebuilt, selected := map[string]bool{}, map[string]bool{}
	for _, file := range files {
		switch dir := packageOf(packages, file); {
		case strings.HasSuffix(file, ".md") && !strings.Contains(file, "runbooks/"), strings.HasPrefix(file, "participants/java/"):
			selected["docs"] = true
		case dir == "":
			return slices.Sorted(maps.Keys(packages))
		case strings.HasSuffix(file, "_test.go"):
			selected[dir] = true
		default:
			rebuilt[dir] = true
		}
	}
	isRebuilt := func(dir string) bool { return rebuilt[dir] }
	for before := 0; before != len(rebuilt); {
		before = len(rebuilt)
		for dir, p := range packages {
			if slices.ContainsFunc(p.imports, isRebuilt) {
				rebuilt[dir] = true
			}
			for _, runner := range programRunners {
				if rebuilt[dir] && p.program {
					rebuilt[runner] = true
				}
			}
		}
	}
	for dir, p := range packages {
		if rebuilt[dir] || slices.ContainsFunc(p.testImports, isRebuilt) {
			selected[dir] = true
		}
	}
	return slices.Sorted(maps.Keys(selected))
}

// packageOf returns the nearest package above a file, or "".
func packageOf(packages map[string]goPackage, file string) string {
	for dir := path.Dir(file); dir != "."; dir = path.Dir(dir) {
		if _, found := packages[dir]; found {
			return dir
		}
	}
	return ""
}
