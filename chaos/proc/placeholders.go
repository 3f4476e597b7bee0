package proc

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/deploy/local"
)

// This file starts the processes that a topology file describes.

func (p *Participant) uses(placeholder string) bool {
	return slices.ContainsFunc(slices.AppendSeq(slices.Clone(p.Command), maps.Values(p.Env)), func(arg string) bool { return strings.Contains(arg, placeholder) })
}

// foreignService writes a participant's files, and returns its service. It fills in values.App.
// Faults leave the application running, as a kill of a sidecar does.
func (d *Deployment) foreignService(p *Participant, name string, values local.Placeholders) (*local.Service, error) {
	addrs, err := local.FreeAddrs(1)
	if err := errors.Join(err, os.MkdirAll(values.Dir, 0o700)); err != nil {
		return nil, err
	}
	values.App = addrs[0]
	for file, text := range p.Files {
		if err := os.WriteFile(filepath.Join(values.Dir, filepath.Base(file)), []byte(text), 0o600); err != nil {
			return nil, err
		}
	}
	return d.launcher.Service(name, local.Recipe{Command: p.Command, Application: p.Application, Migrate: p.Migrate, Env: p.Env, Ready: p.Ready, Placement: p.Placement}, values)
}

// JDBCURL converts a postgres:// or mysql:// address. The latter becomes a URL for MariaDB's driver.
func JDBCURL(address string) (string, error) { return local.JDBCURL(address) }
