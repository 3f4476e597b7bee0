package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
)

type compatCmd struct {
	releaseArgs
	Bin string `required:"" type:"existingdir" help:"Directory with the current programs."`
}

// check lists the working tree's changes that break users of a release.
type check func(release) ([]string, error)

func (c *compatCmd) Run(ctx context.Context) (err error) {
	releases, err := openReleases(ctx, c.Commits)
	if err != nil {
		return err
	}
	scratch, err := os.MkdirTemp("", "lockstep-compat-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(scratch)) }()
	checks := []check{
		goCheck(ctx, c.Bin, scratch),
		func(r release) ([]string, error) { return protobufChanges(ctx, r.source, ".") },
		declarationCheck(ctx, "Java API", starterDir, starterAPI),
		declarationCheck(ctx, "TypeScript API", typeScriptClientDir, typeScriptAPI),
		declarationCheck(ctx, "HTTP API", ".", httpAPI),
		ifReleased(pythonClientDir, func(r release) ([]string, error) { return pythonChanges(ctx, r.source, ".") }),
	}

	// The checks use different toolchains, so one can download while another compiles.
	// Each takes the releases in turn, because concurrent builds would repeat their shared work.
	failures := make([][]error, len(checks))
	var running sync.WaitGroup
	for i, check := range checks {
		running.Go(func() {
			for _, r := range releases {
				failures[i] = append(failures[i], check.run(r))
			}
		})
	}
	running.Wait()
	if err := errors.Join(slices.Concat(failures...)...); err != nil {
		return err
	}
	for _, r := range releases {
		log.Printf("compat: the libraries, protobuf definitions, HTTP APIs, commands and flags are compatible with %.7s", r.hash)
	}
	return nil
}

// run returns the check's findings as an error.
func (c check) run(r release) error {
	broken, err := c(r)
	if err != nil {
		return fmt.Errorf("compare with %.7s: %w", r.hash, err)
	}
	if len(broken) > 0 {
		return fmt.Errorf("changes that break users of %.7s:\n%s\nnext: keep the old form as an alias or deprecate it (docs/reference/testing.md)", r.hash, strings.Join(broken, "\n"))
	}
	return nil
}

// goCheck compares the commands and the Go API. They are one check because both compile the release's packages.
func goCheck(ctx context.Context, bin, scratch string) check {
	currentAPI := filepath.Join(scratch, "api")
	writeCurrentAPI := sync.OnceValue(func() error { return writeAPI(ctx, ".", currentAPI) })
	currentHelp := map[string]helpFunc{}
	for _, pkg := range programs {
		name := path.Base(pkg)
		currentHelp[name] = askingOnce(programHelp(ctx, filepath.Join(bin, name)))
	}
	return func(r release) (broken []string, err error) {
		releasedBin, err := r.bin(ctx)
		if err != nil {
			return nil, err
		}
		for _, pkg := range programs {
			name := path.Base(pkg)
			changes, err := commandChanges(name, programHelp(ctx, filepath.Join(releasedBin, name)), currentHelp[name])
			if err != nil {
				return nil, err
			}
			broken = append(broken, changes...)
		}
		releasedAPI, err := r.goAPI(ctx)
		if err != nil {
			return nil, err
		}
		if err := writeCurrentAPI(); err != nil {
			return nil, err
		}
		changes, err := apiChanges(ctx, releasedAPI, currentAPI)
		return append(broken, changes...), err
	}
}

// ifReleased applies a check only to the releases that have a directory.
func ifReleased(dir string, c check) check {
	return func(r release) ([]string, error) {
		if released, err := r.has(dir); err != nil || !released {
			return nil, err
		}
		return c(r)
	}
}

// declarationCheck requires the working tree to keep every declaration that list finds in a release.
func declarationCheck(ctx context.Context, api, dir string, list func(ctx context.Context, repo string) ([]string, error)) check {
	listCurrent := sync.OnceValues(func() ([]string, error) { return list(ctx, ".") })
	return ifReleased(dir, func(r release) ([]string, error) {
		current, err := listCurrent()
		if err != nil {
			return nil, fmt.Errorf("list the current %s: %w", api, err)
		}
		released, err := list(ctx, r.source)
		if err != nil {
			return nil, fmt.Errorf("list the released %s: %w", api, err)
		}
		return missingDeclarations(api, released, current), nil
	})
}

func missingDeclarations(api string, before, after []string) (changes []string) {
	kept := map[string]bool{}
	for _, declaration := range after {
		kept[declaration] = true
	}
	for _, declaration := range before {
		if !kept[declaration] {
			changes = append(changes, api+": removed or changed: "+declaration)
		}
	}
	return changes
}
