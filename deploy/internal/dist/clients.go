package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
)

// buildClients returns the paths of the wheel and the npm package.
func (r release) buildClients() ([]string, error) {
	dir := filepath.Join(r.bin, "clients")
	build := exec.Command("participants/clients/build.sh", r.version, dir)
	build.Env = append(os.Environ(), fmt.Sprint("SOURCE_DATE_EPOCH=", r.committed.Unix()))
	if out, err := build.CombinedOutput(); err != nil {
		return nil, fmt.Errorf("build the client libraries, which need Python 3 with venv, and npm (DIST_CLIENTS=false omits them): %w\n%s", err, out)
	}
	return filepath.Glob(filepath.Join(dir, "*"))
}
