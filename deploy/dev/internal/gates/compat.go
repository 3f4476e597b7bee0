package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"strings"
)

type compatCmd struct {
	releaseArgs
	Bin string `required:"" type:"existingdir" help:"Directory with the current programs."`
}

// interfaces is what the working tree offers. Reading it is slow, so it is read once for all releases.
type interfaces struct {
	goAPI   string // the file that writeAPI has written
	javaAPI []string
	help    map[string]helpFunc // by program
}

func (c *compatCmd) Run(ctx context.Context) (err error) {
	dir, err := os.MkdirTemp("", "lockstep-compat-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	current := interfaces{goAPI: filepath.Join(dir, "api"), help: map[string]helpFunc{}}
	if err := writeAPI(ctx, ".", current.goAPI); err != nil {
		return err
	}
	if current.javaAPI, err = starterAPI(ctx, "."); err != nil {
		return err
	}
	for _, pkg := range programs {
		current.help[path.Base(pkg)] = askingOnce(programHelp(ctx, filepath.Join(c.Bin, path.Base(pkg))))
	}
	var errs []error
	for _, commit := range c.Commits {
		errs = append(errs, current.check(ctx, commit))
	}
	return errors.Join(errs...)
}

func (current interfaces) check(ctx context.Context, commit string) error {
	base, err := buildBaseline(ctx, commit)
	if err != nil {
		return err
	}
	broken, err := apiChanges(ctx, base, current.goAPI)
	if err != nil {
		return err
	}
	changes, err := protobufChanges(ctx, base, ".")
	if err != nil {
		return err
	}
	broken = append(broken, changes...)
	if changes, err = starterChanges(ctx, base, current.javaAPI); err != nil {
		return err
	}
	broken = append(broken, changes...)
	for _, pkg := range programs {
		name := path.Base(pkg)
		changes, err := commandChanges(name, programHelp(ctx, filepath.Join(base.bin(), name)), current.help[name])
		if err != nil {
			return err
		}
		broken = append(broken, changes...)
	}
	if len(broken) > 0 {
		return fmt.Errorf("changes that break users of %.7s:\n%s\nnext: keep the old form as an alias or deprecate it (docs/reference/testing.md)", commit, strings.Join(broken, "\n"))
	}
	log.Printf("compat: the Go and Java APIs, protobuf definitions, commands and flags are compatible with %.7s", commit)
	return nil
}

func modulePath(ctx context.Context, dir string) (string, error) {
	out, err := output(ctx, dir, "go", "list", "-m")
	return strings.TrimSpace(out), err
}

// writeAPI records the exported Go API of the module in dir.
func writeAPI(ctx context.Context, dir, file string) error {
	module, err := modulePath(ctx, dir)
	if err != nil {
		return err
	}
	_, err = apidiff.run(ctx, dir, "-m", "-w", file, module)
	return err
}

// apiChanges lists the incompatible changes to importable packages in a file of writeAPI.
func apiChanges(ctx context.Context, base baseline, file string) ([]string, error) {
	root, err := output(ctx, ".", "go", "list", "-m", "-f", "{{.Dir}}")
	if err != nil {
		return nil, err
	}
	report, err := output(ctx, filepath.Join(strings.TrimSpace(root), "deploy/dev/internal/gates/apichanges"), "go", "run", ".", base.api(), file)
	var changes []string
	for _, line := range lines(report) {
		changes = append(changes, "Go API: "+strings.TrimPrefix(line, "- "))
	}
	return changes, err
}

// protobufChanges lists the violations of buf's default FILE rules, which cover the wire, JSON and generated code.
func protobufChanges(ctx context.Context, base baseline, dir string) ([]string, error) {
	const exitViolations = 100
	modules, err := installFromNPM(ctx, "@bufbuild/buf@1.65.0") // This is its makers' binary. Building it takes minutes.
	if err != nil {
		return nil, err
	}
	report, err := output(ctx, dir, filepath.Join(modules, ".bin", "buf"), "breaking", "--against", base.source())
	if exit, ok := errors.AsType[*exec.ExitError](err); !ok || exit.ExitCode() != exitViolations || report == "" {
		return nil, err
	}
	var changes []string
	for _, line := range lines(report) {
		changes = append(changes, "protobuf: "+line)
	}
	return changes, nil
}
