//go:build infra

package deploytest

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

func TestTheArchiveAndTheDebianPackage(t *testing.T) {
	check := exec.CommandContext(t.Context(), "sha256sum", "--check", "SHA256SUMS")
	check.Dir = source(t, "dist")
	_, err := try(check)
	must(t, err)

	archive, version := release(t, ".tar.gz")
	deb, _ := release(t, ".deb")
	unpacked, root := t.TempDir(), t.TempDir()
	run(t, "tar", "-xf", archive, "--strip-components=1", "-C", unpacked)
	for _, dir := range []string{"var/lib/dpkg/updates", "var/lib/dpkg/info"} {
		must(t, os.MkdirAll(filepath.Join(root, dir), 0o755))
	}
	run(t, "dpkg", "--root", root, "--log", filepath.Join(root, "log"), "--install", deb)
	for bin, manual := range map[string]string{unpacked + "/bin": unpacked, root + "/usr/bin": root + "/usr/share/lockstep"} {
		for _, name := range []string{"lockstep", "lockstep-participants", "lockstep-chaos"} {
			contains(t, run(t, filepath.Join(bin, name), "version"), version)
		}
		for _, name := range []string{"README.md", "docs/install.md", "docs/runbooks/alerts.md", "deploy/example/regions.yaml", "deploy/monitoring/alerts.yaml"} {
			_, err := os.Stat(filepath.Join(manual, name))
			must(t, err)
		}
	}
	contains(t, run(t, "dpkg", "--root", root, "--status", "lockstep"), "Conffiles:", "/etc/lockstep/lockstep.yaml")
	run(t, root+"/usr/bin/lockstep", "config", "check", "--config", root+"/etc/lockstep/lockstep.yaml")
	run(t, "systemd-sysusers", "--root", root)
	contains(t, read(t, root+"/etc/passwd"), "lockstep:")
	for _, name := range []string{"lockstep.service", "lockstep-arbiter.service", "lockstep-payments.service"} {
		unit := strings.ReplaceAll(read(t, root+"/lib/systemd/system/"+name), "=/usr/bin/", "="+root+"/usr/bin/")
		// Unknown keys are only warnings.
		out, err := exec.CommandContext(t.Context(), "systemd-analyze", "verify", write(t, filepath.Join(t.TempDir(), name), unit)).CombinedOutput()
		if err != nil || strings.Contains(string(out), name) {
			t.Errorf("%s: %v\n%s", name, err, out)
		}
	}
	runPaymentsUnit(t, root)
}

// runPaymentsUnit starts the unit's command line with the installed settings, on a private address and directory.
func runPaymentsUnit(t *testing.T, root string) {
	host := loopback()
	flags := regexp.MustCompile(`(?m)^PAYMENTS_FLAGS="(.*)"`).FindStringSubmatch(read(t, root+"/etc/lockstep/payments.env"))[1]
	line := regexp.MustCompile(`(?m)^ExecStart=(.*)`).FindStringSubmatch(read(t, root+"/lib/systemd/system/lockstep-payments.service"))[1]
	private := strings.NewReplacer("127.0.0.1", host, "/var/lib/", t.TempDir()+"/")
	words := strings.Fields(private.Replace(strings.Replace(line, "$PAYMENTS_FLAGS", flags, 1)))
	start(t, root+words[0], words[1:]...)
	walkThrough(t, "http://"+host+":36800", "http://"+host+":36800")
}

// The test installs the checkout's last commit. Git maps the module's URL to a local clone.
func TestGoInstallAloneRunsTheDemo(t *testing.T) {
	const module = "github.com/lockstep-tx/lockstep"
	home := t.TempDir()
	commit := strings.TrimSpace(run(t, "git", "rev-parse", "HEAD"))
	run(t, "git", "clone", "--quiet", "--bare", source(t, "."), home+"/repository")
	env := append(os.Environ(), "GOBIN="+home+"/bin", "GOPRIVATE="+module, "XDG_CACHE_HOME="+home+"/cache", "GOCACHE="+strings.TrimSpace(run(t, "go", "env", "GOCACHE")),
		"GIT_ALLOW_PROTOCOL=file", "GIT_CONFIG_COUNT=1", "GIT_CONFIG_KEY_0=url.file://"+home+"/repository.insteadOf", "GIT_CONFIG_VALUE_0=https://"+module)
	atHome := func(path string, args ...string) string {
		cmd := exec.CommandContext(t.Context(), path, args...)
		cmd.Dir, cmd.Env = home, env
		out, err := try(cmd)
		must(t, err)
		return strings.TrimSpace(out)
	}
	atHome("go", "install", module+"/coordinator/cmd/lockstep@"+commit)
	version := atHome("go", "list", "-m", "-f", "{{.Version}}", module+"@"+commit)
	atHome(home+"/bin/lockstep", "demo", "--duration", "30s", "--rate", "3", "--timeline", home+"/timeline.html")
	contains(t, read(t, home+"/timeline.html"), "<html")
	cache := filepath.Join(home, "cache/lockstep", version)
	for _, path := range []string{home + "/bin/lockstep", cache + "/lockstep-participants", cache + "/lockstep-chaos"} {
		if got := atHome(path, "version"); got != version {
			t.Errorf("%s has the version %q, want %q", path, got, version)
		}
	}
}
