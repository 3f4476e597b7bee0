// Package testtools installs the servers of `make test-databases` and `make test-infra` into the user's cache directory.
package testtools

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
)

var installing sync.Mutex

// Conda installs a conda-forge package, such as postgresql=18, and returns its bin directory. It needs micromamba.
func Conda(t testing.TB, spec string) string {
	t.Helper()
	return filepath.Join(install(t, strings.ReplaceAll(spec, "=", "-"), `micromamba create -q -y -p "$0" -c conda-forge "$@"`, spec), "bin")
}

// Debian unpacks Debian packages without starting their services, and returns the root directory.
func Debian(t testing.TB, packages ...string) string {
	t.Helper()
	// A new machine may have no package lists, or outdated ones.
	const download = `{ apt-get -qq download "$@" || { apt-get -qq update && apt-get -qq download "$@"; }; }`
	return install(t, packages[0], `mkdir -p "$0" && cd "$0" && `+download+` && for f in *.deb; do dpkg -x "$f" . || exit; done`, packages...)
}

// install runs script, with the target directory as $0, unless an earlier run has completed.
func install(t testing.TB, name, script string, args ...string) string {
	t.Helper()
	installing.Lock()
	defer installing.Unlock()
	cache, err := os.UserCacheDir()
	if err != nil {
		t.Fatal(err)
	}
	dir := filepath.Join(cache, "lockstep-dev", name)
	script = `[ -e "$0/installed" ] || { rm -rf "$0" && ` + script + ` && touch "$0/installed"; }`
	if out, err := exec.CommandContext(t.Context(), "sh", append([]string{"-c", script, dir}, args...)...).CombinedOutput(); err != nil {
		t.Fatalf("install %s: %v\n%s", name, err, out)
	}
	return dir
}
