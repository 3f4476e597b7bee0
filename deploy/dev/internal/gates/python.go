package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// pythonTools are the pinned packages that lint and type-check Python.
var pythonTools = []string{"ruff==0.17.8", "mypy==2.5.0"}

// lintPython runs ruff and strict mypy. The scripts' dependencies are not installed, so calls into them are not checked.
func lintPython(ctx context.Context, repo string, files []string) (findings []string, err error) {
	if len(files) == 0 {
		return nil, nil
	}
	tools, err := cached(strings.Join(pythonTools, "-"), func(dir string) error {
		log.Printf("installing %s (first use only)", strings.Join(pythonTools, " and "))
		if _, err := output(ctx, dir, "python3", "-m", "venv", dir); err != nil {
			return err
		}
		_, err := output(ctx, dir, filepath.Join(dir, "bin", "python"), append([]string{"-m", "pip", "install", "-q"}, pythonTools...)...)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("install the Python checks, which need Python 3 with venv: %w", err)
	}
	for _, args := range [][]string{
		{"-m", "ruff", "check", "--quiet", "--no-cache", "--output-format=concise"},
		{"-m", "mypy", "--strict", "--ignore-missing-imports", "--no-error-summary", "--cache-dir=" + os.DevNull},
	} {
		// Both tools print their findings and then exit with an error.
		out, err := output(ctx, repo, filepath.Join(tools, "bin", "python"), append(args, files...)...)
		if _, exited := errors.AsType[*exec.ExitError](err); exited && out != "" {
			findings = append(findings, lines(out)...)
		} else if err != nil {
			return nil, err
		}
	}
	return findings, nil
}
