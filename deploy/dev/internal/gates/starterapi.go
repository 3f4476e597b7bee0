package main

import (
	"context"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
)

func starterAPI(ctx context.Context, repo string) ([]string, error) {
	dir := filepath.Join(repo, starterDir)
	if out, err := output(ctx, dir, "mvn", "-B", "-q", "compile"); err != nil {
		return nil, fmt.Errorf("compile the starter, which needs a JDK and Maven: %w\n%s", err, out)
	}
	return javaAPI(ctx, filepath.Join(dir, "target", "classes"))
}

// javaAPI lists the public types in a class directory and their public and protected members, except in internal packages.
func javaAPI(ctx context.Context, classes string) ([]string, error) {
	args := []string{"-protected", "-constants"}
	err := filepath.WalkDir(classes, func(path string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && entry.Name() == "internal":
			return fs.SkipDir
		case filepath.Ext(path) == ".class":
			args = append(args, path)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	listing, err := output(ctx, ".", "javap", args...)
	if err != nil {
		return nil, err
	}
	var declarations []string
	var owner string // the header of the type being listed
	for _, line := range lines(listing) {
		header, isHeader := strings.CutSuffix(line, " {")
		if isHeader {
			owner = header
		}
		switch {
		case !strings.HasPrefix(owner, "public "):
		case isHeader:
			declarations = append(declarations, owner)
		case strings.HasPrefix(line, " "):
			declarations = append(declarations, owner+": "+strings.TrimSpace(line))
		}
	}
	if len(declarations) == 0 {
		return nil, fmt.Errorf("javap lists no public type in %s", classes)
	}
	return declarations, nil
}
