package main

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// scriptTools are the pinned npm packages that lint and type-check JavaScript and TypeScript.
// TypeScript 7 has no stable compiler API, so the compatibility check reads declarations with that of TypeScript 6.
var scriptTools = []string{"typescript@7.1.2", "@typescript/typescript6@6.0.2", "oxlint@1.101.0", "@types/node@26.6.13"}

// lintScripts lints files with oxlint, and type-checks them with the nearest tsconfig.json, which must include them.
func lintScripts(ctx context.Context, repo string, files []string) (findings []string, err error) {
	if len(files) == 0 {
		return nil, nil
	}
	modules, err := installFromNPM(ctx, scriptTools...)
	if err != nil {
		return nil, err
	}
	// Both tools print their findings and then exit with an error.
	check := func(tool string, args ...string) (string, error) {
		out, err := output(ctx, repo, filepath.Join(modules, ".bin", tool), args...)
		if _, exited := errors.AsType[*exec.ExitError](err); exited && out != "" {
			findings, err = append(findings, slices.DeleteFunc(lines(out), filepath.IsAbs)...), nil
		}
		return out, err
	}
	if _, err := check("oxlint", append([]string{"--deny-warnings", "--format=unix"}, files...)...); err != nil {
		return nil, err
	}
	checked := map[string]string{} // the included files, by project
	for _, file := range files {
		project := nearest(repo, file, "tsconfig.json")
		if _, done := checked[project]; !done && project != "" {
			if checked[project], err = check("tsc", "--project", project, "--pretty", "false", "--listFiles", "--noEmit", "--typeRoots", filepath.Join(modules, "@types")); err != nil {
				return nil, err
			}
		}
		if !strings.Contains(checked[project], "/"+file+"\n") {
			findings = append(findings, file+": no tsconfig.json includes this file, so it is not type-checked")
		}
	}
	return findings, nil
}

// nearest returns the closest project file with the given name above a file, or "".
func nearest(repo, file, name string) string {
	for dir := file; dir != "."; {
		dir = filepath.Dir(dir)
		if _, err := os.Stat(filepath.Join(repo, dir, name)); err == nil {
			return filepath.Join(dir, name)
		}
	}
	return ""
}
