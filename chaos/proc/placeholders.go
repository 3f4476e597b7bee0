package proc

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/bench/proc"
)

// This file starts the processes that a topology file describes.

func (p *Participant) uses(placeholder string) bool {
	return slices.ContainsFunc(slices.AppendSeq(slices.Clone(p.Command), maps.Values(p.Env)), func(arg string) bool { return strings.Contains(arg, placeholder) })
}

// startForeign runs a participant's migration, and starts its application and then the participant. It fills in values.App.
// Faults leave the application running, as a kill of a sidecar does.
func (d *Deployment) startForeign(ctx context.Context, p *Participant, name string, values proc.Placeholders) (*Node, error) {
	addrs, err := proc.FreeAddrs(1)
	if err := errors.Join(err, os.MkdirAll(values.Dir, 0o700)); err != nil {
		return nil, err
	}
	values.App = addrs[0]
	for file, text := range p.Files {
		if err := os.WriteFile(filepath.Join(values.Dir, filepath.Base(file)), []byte(text), 0o600); err != nil {
			return nil, err
		}
	}
	env, err := values.Environment(p.Env)
	if err != nil {
		return nil, err
	}
	env = append(env, d.cfg.Env...)
	if err := values.Migrate(ctx, p.Migrate, env, d.cfg.Bin, filepath.Join(d.cfg.Dir, name+"-migrate.log")); err != nil {
		return nil, err
	}
	start := func(name, addr, ready string, command []string) (*Node, error) {
		args, err := values.Expand(command)
		if err != nil {
			return nil, err
		}
		program, err := proc.FindProgram(d.cfg.Bin, args[0])
		if err == nil {
			program, err = filepath.Abs(program)
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		return d.nodeWithEnv(ctx, env, name, addr, ready, program, args[1:]...)
	}
	if len(p.Application) > 0 {
		if _, err := start(name+"-application", values.App, "", p.Application); err != nil {
			return nil, err
		}
	}
	return start(name, values.Listen, "http://"+values.Listen+p.Ready, p.Command)
}

// JDBCURL converts a postgres:// or mysql:// address. The latter becomes a URL for MariaDB's driver.
func JDBCURL(address string) (string, error) { return proc.JDBCURL(address) }
