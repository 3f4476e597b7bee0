package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
)

const javaProject = "participants/java"

// lintJava runs Checkstyle on the starter and its example, and compiles the starter and its tests with warnings as errors.
// The example depends on the installed starter, so make test-java compiles it.
func lintJava(ctx context.Context, repo string, files []string) (findings []string, err error) {
	for _, file := range files {
		if !strings.HasPrefix(file, javaProject+"/src/") && !strings.HasPrefix(file, javaProject+"/example/src/") {
			findings = append(findings, file+": "+javaProject+"/pom.xml does not include this file, so it is not linted")
		}
	}
	if len(findings) == len(files) {
		return findings, nil
	}
	out, err := output(ctx, filepath.Join(repo, javaProject), "mvn", "-B", "-q", "checkstyle:check", "test-compile")
	if _, exited := errors.AsType[*exec.ExitError](err); exited && out != "" {
		return append(findings, javaProject+":\n"+out), nil
	} else if err != nil {
		return nil, fmt.Errorf("run the Java checks, which need a JDK and Maven: %w", err)
	}
	return findings, nil
}
