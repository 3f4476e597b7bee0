package dev

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/lockstep-tx/lockstep/deploy/local"
	"github.com/lockstep-tx/lockstep/region/atomicfile"
)

// This file has what lockstep dev remembers between its runs.

// devStateFile marks a directory as that of lockstep dev, which deletes no other.
const devStateFile = "lockstep-dev.json"

// devState is stored, because the regions' data is bound to its addresses.
type devState struct {
	Addresses map[string]string `json:"addresses"`
	// Lost names a region that was lost and has not returned.
	Lost string `json:"lost,omitempty"`
	// Survive means that the directory was created with --survive region.
	Survive bool `json:"survive,omitempty"`
	// Erased means that the lost region's disks were erased.
	Erased bool `json:"erased,omitempty"`
	// Databases has those that --db has chosen, by SERVICE.REGION.
	Databases map[string]devDatabase `json:"databases,omitempty"`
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
	return atomicfile.WritePrivate(filepath.Join(dir, devStateFile), string(text))
}

// assign gives a free address to each name that has none.
func (s devState) assign(names []string) error {
	free, err := local.FreeAddrs(len(names))
	if err != nil {
		return err
	}
	for i, name := range names {
		s.Addresses[name] = cmp.Or(s.Addresses[name], free[i])
	}
	return nil
}
