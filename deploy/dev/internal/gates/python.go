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

// pythonTools are the pinned packages that lint and type-check Python, and compare its APIs.
var pythonTools = []string{"ruff==0.17.8", "mypy==2.5.0", "griffe==2.5.0"}

// installPythonTools returns the interpreter of an environment that has pythonTools.
func installPythonTools(ctx context.Context) (string, error) {
	const python = "bin/python"
	dir, err := cached(strings.Join(pythonTools, "-"), func(dir string) error {
		log.Printf("installing %s (first use only)", strings.Join(pythonTools, ", "))
		if _, err := output(ctx, dir, "python3", "-m", "venv", dir); err != nil {
			return err
		}
		// Python compiles the modules that it imports, which are few of those installed.
		_, err := output(ctx, dir, filepath.Join(dir, python), append([]string{"-m", "pip", "install", "-q", "--no-compile"}, pythonTools...)...)
		return err
	})
	if err != nil {
		return "", fmt.Errorf("install the Python checks, which need Python 3 with venv: %w", err)
	}
	return filepath.Join(dir, python), nil
}

// lintPython runs ruff and strict mypy. The scripts' dependencies are not installed, so calls into them are not checked.
func lintPython(ctx context.Context, repo string, files []string) (findings []string, err error) {
	if len(files) == 0 {
		return nil, nil
	}
	python, err := installPythonTools(ctx)
	if err != nil {
		return nil, err
	}
	for _, args := range [][]string{
		{"-m", "ruff", "check", "--quiet", "--no-cache", "--output-format=concise"},
		{"-m", "mypy", "--strict", "--ignore-missing-imports", "--no-error-summary", "--cache-dir=" + os.DevNull},
	} {
		// Both tools print their findings and then exit with an error.
		out, err := output(ctx, repo, python, append(args, files...)...)
		if _, exited := errors.AsType[*exec.ExitError](err); exited && out != "" {
			findings = append(findings, lines(out)...)
		} else if err != nil {
			return nil, err
		}
	}
	return findings, nil
}
