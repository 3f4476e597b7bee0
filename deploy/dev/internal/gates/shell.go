package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
)

// lintShell runs ShellCheck on Bash scripts.
func lintShell(ctx context.Context, repo string, files []string) ([]string, error) {
	if len(files) == 0 {
		return nil, nil
	}
	out, err := output(ctx, repo, "shellcheck", append([]string{"--shell=bash", "--format=gcc"}, files...)...)
	if _, exited := errors.AsType[*exec.ExitError](err); exited && out != "" {
		return lines(out), nil
	}
	if err != nil {
		return nil, fmt.Errorf("lint shell scripts, which needs the package shellcheck: %w", err)
	}
	return nil, nil
}
