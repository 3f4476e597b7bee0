package main

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
)

// goAPI returns the file of writeAPI for the release.
func (r release) goAPI(ctx context.Context) (string, error) {
	const file = "api"
	dir, err := cached("go-api-"+r.hash, func(dir string) error { return writeAPI(ctx, r.source, filepath.Join(dir, file)) })
	if err != nil {
		return "", fmt.Errorf("record the Go API: %w", err)
	}
	return filepath.Join(dir, file), nil
}

// writeAPI records the exported Go API of the module in dir. The file's path must be absolute.
func writeAPI(ctx context.Context, dir, file string) error {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return err
	}
	_, err = runAPIChanges(ctx, "record", dir, file)
	return err
}

// apiChanges lists the incompatible changes to importable packages between two files of writeAPI.
func apiChanges(ctx context.Context, released, current string) ([]string, error) {
	report, err := runAPIChanges(ctx, "compare", released, current)
	var changes []string
	for _, line := range lines(report) {
		changes = append(changes, "Go API: "+strings.TrimPrefix(line, "- "))
	}
	return changes, err
}

func runAPIChanges(ctx context.Context, args ...string) (string, error) {
	root, err := output(ctx, ".", "go", "list", "-m", "-f", "{{.Dir}}")
	if err != nil {
		return "", err
	}
	module := filepath.Join(strings.TrimSpace(root), "deploy/dev/internal/gates/apichanges")
	return output(ctx, module, "go", append([]string{"run", "."}, args...)...)
}
