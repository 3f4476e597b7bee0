package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"go/build"
	"go/token"
	"io/fs"
	"log"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
)

// tagSets are the build configurations to lint. A file is linted in the first one that includes it.
var tagSets = []string{"servers", "", "servers,chaos", "servers,race", "servers,infra", "no_k8s", "vendors", "lockstep_no_mysql,lockstep_no_postgres,lockstep_no_sqlite"}

// withoutLinter lists source languages that have no check yet. Adding such a file fails until its language gets one.
var withoutLinter = []string{".c", ".cc", ".cjs", ".cpp", ".cs", ".jsx", ".kt", ".mjs", ".php", ".rb", ".rs", ".tsx", ".vue"}

type lintCmd struct{ baselineFlag }

func (c *lintCmd) Run(ctx context.Context) error {
	files, err := addedFiles(ctx, ".", c.Baseline)
	if err != nil {
		return err
	}
	findings, err := lint(ctx, ".", files)
	if err != nil {
		return err
	}
	if len(findings) > 0 {
		return fmt.Errorf("lint findings in files added after %.7s:\n%s", c.Baseline, strings.Join(findings, "\n"))
	}
	log.Printf("lint: no findings in the files added after %.7s", c.Baseline)
	return nil
}

// addedFiles lists the working tree's files, tracked or not, whose paths the baseline does not have.
func addedFiles(ctx context.Context, repo, commit string) ([]string, error) {
	hash, err := resolveCommit(ctx, repo, commit)
	if err != nil {
		return nil, err
	}
	tracked, err := output(ctx, repo, "git", "diff", "-z", "--name-only", "--no-renames", "--diff-filter=A", hash)
	if err != nil {
		return nil, err
	}
	untracked, err := output(ctx, repo, "git", "ls-files", "-z", "--others", "--exclude-standard")
	return strings.FieldsFunc(tracked+untracked, func(r rune) bool { return r == 0 }), err
}

// lintRun is one run of golangci-lint: a module directory and its build tags.
type lintRun struct{ module, tags string }

// lint returns the findings in files, whose paths are relative to repo.
func lint(ctx context.Context, repo string, files []string) ([]string, error) {
	repo, err := filepath.Abs(repo)
	if err != nil {
		return nil, err
	}
	var findings []string
	var scripts, shell, python, java, starter []string
	runs := map[lintRun][]string{}
	for _, file := range files {
		switch ext := filepath.Ext(file); {
		case slices.Contains(withoutLinter, ext):
			findings = append(findings, fmt.Sprintf("%s: %s files have no linter; add a linter and a type check to deploy/dev/internal/gates", file, ext))
		case ext == ".js", ext == ".ts":
			scripts = append(scripts, file)
		case ext == ".sh", ext == ".bash":
			shell = append(shell, file)
		case ext == ".py":
			python = append(python, file)
		case ext == ".java" && inStarter(file):
			starter = append(starter, file)
		case ext == ".java":
			java = append(java, file)
		case ext == ".go":
			path := filepath.Join(repo, file)
			run, err := lintRunFor(path)
			if err != nil {
				return nil, err
			}
			runs[run] = append(runs[run], path)
		}
	}
	// The toolchains run at once, so one can download while another computes. Maven's two runs share a local repository.
	var inGo, inScripts, inShell, inPython, inJava, ofStarter []string
	var goErr, scriptsErr, shellErr, pythonErr, javaErr, starterErr error
	var running sync.WaitGroup
	running.Go(func() { inGo, goErr = lintGo(ctx, repo, runs) })
	running.Go(func() { inScripts, scriptsErr = lintScripts(ctx, repo, scripts) })
	running.Go(func() { inShell, shellErr = lintShell(ctx, repo, shell) })
	running.Go(func() { inPython, pythonErr = lintPython(ctx, repo, python) })
	running.Go(func() {
		inJava, javaErr = lintJava(ctx, repo, java)
		ofStarter, starterErr = lintStarter(ctx, repo, starter)
	})
	running.Wait()
	findings = slices.Concat(findings, inGo, inScripts, inShell, inPython, inJava, ofStarter)
	slices.Sort(findings)
	return findings, errors.Join(goErr, scriptsErr, shellErr, pythonErr, javaErr, starterErr)
}

// lintGo makes the runs in turn, so that each finds the earlier ones' analysis of the dependencies in the cache.
func lintGo(ctx context.Context, repo string, runs map[lintRun][]string) (findings []string, err error) {
	for run, paths := range runs {
		found, err := run.findings(ctx, repo, paths)
		if err != nil {
			return nil, err
		}
		findings = append(findings, found...)
	}
	return findings, nil
}

func lintRunFor(path string) (lintRun, error) {
	module, err := moduleDir(filepath.Dir(path))
	if err != nil {
		return lintRun{}, fmt.Errorf("%s: %w", path, err)
	}
	for _, tags := range tagSets {
		config := build.Default
		config.BuildTags = strings.Split(tags, ",")
		if ok, err := config.MatchFile(filepath.Split(path)); ok || err != nil {
			return lintRun{module, tags}, err
		}
	}
	return lintRun{}, fmt.Errorf("%s is not part of any linted build; add its build tags to tagSets in deploy/dev/internal/gates", path)
}

func moduleDir(dir string) (string, error) {
	for ; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); !errors.Is(err, fs.ErrNotExist) {
			return dir, err
		}
	}
	return "", errors.New("not in a Go module")
}

// findings lints the packages of paths and keeps the findings in those files.
// It keeps type errors in any file, because they prevent the linters from running.
func (r lintRun) findings(ctx context.Context, repo string, paths []string) ([]string, error) {
	if filepath.Base(filepath.Dir(r.module)) == "testdata" { // Such a module may import generated packages, which are not committed.
		if _, err := output(ctx, r.module, "go", "generate", "."); err != nil {
			return nil, fmt.Errorf("generate the packages of %s: %w", r.module, err)
		}
	}
	program, err := golangciLint.install(ctx)
	if err != nil {
		return nil, err
	}
	flags, err := output(ctx, r.module, "go", "env", "GOFLAGS")
	if err != nil {
		return nil, err
	}
	// With --build-tags, golangci-lint would keep one cache for each tag set, and analyze every dependency again.
	// Its cache keys include the files that the tags select, so the runs can share it.
	args := []string{"GOFLAGS=" + strings.TrimSpace(flags) + " -tags=" + r.tags,
		program, "run", "--config", filepath.Join(repo, ".golangci.yml"),
		"--issues-exit-code=0", "--show-stats=false", "--path-mode=abs", "--output.json.path=stdout"}
	for _, path := range paths {
		if dir := filepath.Dir(path); !slices.Contains(args, dir) {
			args = append(args, dir)
		}
	}
	out, err := output(ctx, r.module, "env", args...)
	if err != nil {
		return nil, err
	}
	var report struct {
		Issues []struct {
			FromLinter, Text string
			Pos              token.Position
		}
	}
	if err := json.Unmarshal([]byte(out), &report); err != nil {
		return nil, fmt.Errorf("read golangci-lint's report: %w", err)
	}
	var findings []string
	for _, issue := range report.Issues {
		// golangci-lint's cache is keyed by content, so a cached finding may carry the path of another checkout.
		// The longest match keeps a/x.go apart from x.go.
		file := ""
		for _, path := range paths {
			if suffix := strings.TrimPrefix(path, r.module); strings.HasSuffix(issue.Pos.Filename, suffix) && len(path) > len(file) {
				file = path
			}
		}
		if file != "" {
			issue.Pos.Filename = file
		} else if issue.FromLinter != "typecheck" {
			continue
		}
		findings = append(findings, fmt.Sprintf("%s: %s (%s)", strings.TrimPrefix(issue.Pos.String(), repo+"/"), issue.Text, issue.FromLinter))
	}
	return findings, nil
}
