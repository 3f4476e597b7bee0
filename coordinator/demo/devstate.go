package demo

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"gopkg.in/yaml.v3"

	"github.com/lockstep-tx/lockstep/coordinator/bench/proc"
)

// This file has what lockstep dev reads before it starts: the team's services, and the addresses of an earlier run.

// devStateFile marks a directory as that of lockstep dev, which deletes no other.
const devStateFile = "lockstep-dev.json"

// devState is stored, because the regions' data is bound to its addresses.
type devState struct {
	Addresses map[string]string `json:"addresses"`
	// Lost names a region that was lost and has not returned.
	Lost string `json:"lost,omitempty"`
	// Survive means that the directory was created with --survive region.
	Survive bool `json:"survive,omitempty"`
}

// readDevState returns fs.ErrNotExist if lockstep dev has not used the directory.
func readDevState(dir string) (devState, error) {
	var state devState
	text, err := os.ReadFile(filepath.Join(dir, devStateFile))
	if err != nil {
		return state, err
	}
	if err := json.Unmarshal(text, &state); err != nil || state.Addresses == nil {
		return state, errors.Join(fmt.Errorf("%s is damaged; delete %s to start over", devStateFile, dir), err)
	}
	return state, nil
}

// openDevState also reports whether the directory has data of an earlier run.
func openDevState(dir string) (_ devState, existed bool, _ error) {
	state, err := readDevState(dir)
	if !errors.Is(err, fs.ErrNotExist) {
		return state, true, err
	}
	if entries, err := os.ReadDir(dir); len(entries) > 0 || err != nil && !errors.Is(err, fs.ErrNotExist) {
		return state, false, errors.Join(fmt.Errorf("--data-dir %s is not empty, and is not from lockstep dev; name another", dir), err)
	}
	return devState{Addresses: map[string]string{}}, false, os.MkdirAll(dir, 0o700)
}

func (s devState) save(dir string) error {
	text, err := json.MarshalIndent(s, "", " ")
	if err != nil {
		return err
	}
	path := filepath.Join(dir, devStateFile)
	if err := os.WriteFile(path+".new", text, 0o600); err != nil {
		return err
	}
	return os.Rename(path+".new", path)
}

// assign gives a free address to each name that has none.
func (s devState) assign(names []string) error {
	free, err := proc.FreeAddrs(len(names))
	if err != nil {
		return err
	}
	for i, name := range names {
		s.Addresses[name] = cmp.Or(s.Addresses[name], free[i])
	}
	return nil
}

// service has the keys of a topology file's participant that say how to start it. The others are for the chaos suite.
type service struct {
	Name         string   `yaml:"name"`
	Command      []string `yaml:"command"`
	Application  []string `yaml:"application"`
	Ready        string   `yaml:"ready"`
	AccountField string   `yaml:"account_field"`
	Placement    string   `yaml:"placement"`
}

var serviceName = regexp.MustCompile(`^[a-z][a-z0-9-]{0,23}$`)

func loadServices(file string) ([]service, error) {
	if file == "" {
		return nil, nil
	}
	text, err := os.ReadFile(file)
	dir, absErr := filepath.Abs(filepath.Dir(file))
	if err := errors.Join(err, absErr); err != nil {
		return nil, fmt.Errorf("--topology: %w", err)
	}
	var topology struct {
		Participant  *service
		Participants []service
	}
	if err := yaml.Unmarshal(text, &topology); err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	services := topology.Participants
	if (topology.Participant == nil) == (len(services) == 0) {
		return nil, fmt.Errorf("%s: exactly one of participant and participants is required", file)
	} else if topology.Participant != nil {
		services = []service{*topology.Participant}
	}
	names := map[string]bool{}
	for i := range services {
		s := &services[i]
		s.Name = cmp.Or(s.Name, "participant")
		switch {
		case !serviceName.MatchString(s.Name) || names[s.Name]:
			return nil, fmt.Errorf("%s: name: %q must be unique, and have up to 24 lowercase letters, digits and hyphens", file, s.Name)
		case len(s.Command) == 0 || !strings.HasPrefix(s.Ready, "/") || s.AccountField == "":
			return nil, fmt.Errorf("%s: %s requires the keys command, ready (a path) and account_field", file, s.Name)
		}
		names[s.Name] = true
		for _, command := range [][]string{s.Command, s.Application} {
			for n, arg := range command {
				command[n] = strings.ReplaceAll(arg, "{topology_dir}", dir)
			}
		}
	}
	return services, nil
}
