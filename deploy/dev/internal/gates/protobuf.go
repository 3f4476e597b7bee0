package main

import (
	"context"
	"errors"
	"os/exec"
	"path/filepath"
)

// protobufChanges lists the violations of buf's default FILE rules, which cover the wire, JSON and generated code.
func protobufChanges(ctx context.Context, released, dir string) ([]string, error) {
	const exitViolations = 100
	modules, err := installFromNPM(ctx, "@bufbuild/buf@1.76.0") // This is its makers' binary. Building it takes minutes.
	if err != nil {
		return nil, err
	}
	report, err := output(ctx, dir, filepath.Join(modules, ".bin", "buf"), "breaking", "--against", released)
	if exit, ok := errors.AsType[*exec.ExitError](err); !ok || exit.ExitCode() != exitViolations || report == "" {
		return nil, err
	}
	var changes []string
	for _, line := range lines(report) {
		changes = append(changes, "protobuf: "+line)
	}
	return changes, nil
}
