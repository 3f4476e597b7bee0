package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"strings"
)

// tool is a pinned Go program. Tools stay out of go.mod so that users' module graphs do not include them.
type tool struct{ pkg, version string }

var golangciLint = tool{"github.com/golangci/golangci-lint/v2/cmd/golangci-lint", "v2.16.0"}

// install returns the path of the tool, which it builds on first use.
func (t tool) install(ctx context.Context) (string, error) {
	name := path.Base(t.pkg)
	bin, err := cached(name+"-"+t.version, func(bin string) error {
		log.Printf("installing %s %s (first use only; this can take a few minutes)", name, t.version)
		_, err := output(ctx, bin, "env", "GOBIN="+bin, "go", "install", "-ldflags=-s -w", t.pkg+"@"+t.version)
		return err
	})
	if err != nil {
		return "", fmt.Errorf("install %s: %w", name, err)
	}
	return filepath.Join(bin, name), nil
}

// installFromNPM returns the node_modules directory that has some pinned packages.
func installFromNPM(ctx context.Context, packages ...string) (string, error) {
	dir, err := cached(strings.ReplaceAll(strings.Join(packages, "-"), "/", "-"), func(dir string) error {
		log.Printf("installing %s (first use only)", strings.Join(packages, " and "))
		_, err := output(ctx, dir, "npm", append([]string{"install", "--prefix", dir, "--no-audit", "--no-fund", "--ignore-scripts"}, packages...)...)
		return err
	})
	if err != nil {
		return "", fmt.Errorf("install %s, which needs Node.js and npm: %w", strings.Join(packages, " and "), err)
	}
	return filepath.Join(dir, "node_modules"), nil
}

// cached returns a directory in the user's cache, and calls fill to populate it on first use.
// The directory is renamed into place, so an interrupted run leaves no incomplete entry.
// Entries are per Go version, because the tools read the compiler's export data.
func cached(name string, fill func(dir string) error) (dir string, err error) {
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", err
	}
	parent := filepath.Join(cache, "lockstep-dev", runtime.Version())
	dir = filepath.Join(parent, name)
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
		return dir, err
	}
	if err := os.MkdirAll(parent, 0o755); err != nil {
		return "", err
	}
	partial, err := os.MkdirTemp(parent, "partial-")
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(partial)) }()
	if err := fill(partial); err != nil {
		return "", err
	}
	// ErrExist means that a concurrent run finished first.
	if err := os.Rename(partial, dir); err != nil && !errors.Is(err, fs.ErrExist) {
		return "", err
	}
	return dir, nil
}
