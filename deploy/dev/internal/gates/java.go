package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// lintJava compiles files with all of javac's warnings as errors, against the dependencies of the nearest pom.xml.
func lintJava(ctx context.Context, repo string, files []string) (findings []string, err error) {
	projects := map[string][]string{}
	for _, file := range files {
		if pom := nearest(repo, file, "pom.xml"); pom != "" {
			projects[pom] = append(projects[pom], file)
		} else {
			findings = append(findings, file+": no pom.xml is above this file, so it is not compiled")
		}
	}
	for pom, sources := range projects {
		found, err := compileJava(ctx, repo, pom, sources)
		if err != nil {
			return nil, fmt.Errorf("check the Java files of %s, which needs a JDK and Maven: %w", pom, err)
		}
		findings = append(findings, found...)
	}
	return findings, nil
}

func compileJava(ctx context.Context, repo, pom string, sources []string) (findings []string, err error) {
	dir, err := os.MkdirTemp("", "lint-java-")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	if out, err := output(ctx, repo, "mvn", "-q", "-B", "-f", pom, "dependency:copy-dependencies", "-DoutputDirectory="+dir); err != nil {
		return nil, fmt.Errorf("%w\n%s", err, out)
	}
	jars, err := filepath.Glob(filepath.Join(dir, "*.jar"))
	if err != nil {
		return nil, err
	}
	classpath := strings.Join(append(jars, dir), string(filepath.ListSeparator))
	javac := exec.CommandContext(ctx, "javac", append([]string{"-Xlint:all", "-Werror", "-proc:none", "-cp", classpath, "-d", dir}, sources...)...)
	javac.Dir = repo
	out, err := javac.CombinedOutput()
	if _, exited := errors.AsType[*exec.ExitError](err); exited && len(out) > 0 {
		return []string{string(out)}, nil
	}
	return nil, err
}
