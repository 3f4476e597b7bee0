package main

import (
	"context"
	_ "embed"
	"path/filepath"
)

const (
	pythonClientDir     = "participants/clients/python"
	typeScriptClientDir = "participants/clients/typescript"
)

var (
	//go:embed clientapi/changes.py
	pythonChangesScript string
	//go:embed clientapi/declarations.js
	typeScriptDeclarationsScript string
)

// pythonChanges lists the breaking changes to the Python client between two checkouts.
func pythonChanges(ctx context.Context, released, current string) ([]string, error) {
	python, err := installPythonTools(ctx)
	if err != nil {
		return nil, err
	}
	report, err := output(ctx, ".", python, "-c", pythonChangesScript, filepath.Join(released, pythonClientDir), filepath.Join(current, pythonClientDir))
	var changes []string
	for _, line := range lines(report) {
		changes = append(changes, "Python API: "+line)
	}
	return changes, err
}

// typeScriptAPI lists the declarations that a checkout's TypeScript client exports.
func typeScriptAPI(ctx context.Context, repo string) ([]string, error) {
	modules, err := installFromNPM(ctx, scriptTools...)
	if err != nil {
		return nil, err
	}
	listing, err := output(ctx, filepath.Join(repo, typeScriptClientDir), "node", "--input-type=module", "--eval", typeScriptDeclarationsScript, modules)
	return lines(listing), err
}
