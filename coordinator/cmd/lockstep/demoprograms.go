package main

import (
	"fmt"
	"os"
	"os/exec"
	"path"
	"path/filepath"
)

// demoProgram returns the path of the program in package pkg. It looks beside self. If this program came from go install,
// it otherwise builds the same version into the user's cache directory.
func demoProgram(e *env, self, pkg string) (string, error) {
	name, module := path.Base(pkg), installedModule()
	program := filepath.Join(filepath.Dir(self), name)
	_, err := os.Stat(program)
	if err == nil {
		return program, nil
	}
	if module == nil {
		return "", &failure{fmt.Errorf("a program of the demo is missing: %w", err), "make demo  # builds it"}
	}
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", fmt.Errorf("find a directory for %s: %w", name, err)
	}
	dir := filepath.Join(cache, "lockstep", module.Version)
	program = filepath.Join(dir, name)
	if _, err := os.Stat(program); err == nil {
		return program, nil
	}
	target := module.Path + "/" + pkg + "@" + module.Version
	if _, err := fmt.Fprintf(e.err, "The demo needs %s. Building it once into %s.\n", name, dir); err != nil {
		return "", err
	}
	install := exec.CommandContext(e.ctx, "go", "install", target)
	install.Env, install.Stderr = append(os.Environ(), "GOBIN="+dir), e.err
	if err := install.Run(); err != nil {
		return "", &failure{fmt.Errorf("build %s: %w", name, err), "go install " + target}
	}
	return program, nil
}
