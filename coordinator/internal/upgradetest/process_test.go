//go:build servers

package upgradetest

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/deploy/local"
)

// hangLimit ends a test that makes no progress. It is not a performance expectation.
const hangLimit = 2 * time.Minute

// release is a directory of binaries.
type release string

func currentRelease(t *testing.T) release {
	t.Helper()
	return release(requireEnv(t, "LOCKSTEP_TEST_BIN"))
}

func pastReleases(t *testing.T) (all []release) {
	t.Helper()
	for _, dir := range filepath.SplitList(requireEnv(t, "LOCKSTEP_TEST_RELEASE_BINS")) {
		all = append(all, release(dir))
	}
	return all
}

// commit returns the short hash of a past release, whose directory is release-HASH/bin.
func (r release) commit() string {
	return fmt.Sprintf("%.7s", strings.TrimPrefix(filepath.Base(filepath.Dir(string(r))), "release-"))
}

// isBefore reports whether a past release is older than the release with this commit. An unlisted release counts as the newest.
func (r release) isBefore(commit string) bool {
	order := []string{"554ac7a", "56daffe", "c314f9d", "d809313", "9021b94"}
	earlier := order[:slices.Index(order, commit)]
	return slices.Contains(earlier, r.commit())
}

// releasesSince returns the past release with this commit, and all later ones.
func releasesSince(t *testing.T, commit string) []release {
	t.Helper()
	return slices.DeleteFunc(pastReleases(t), func(r release) bool { return r.isBefore(commit) })
}

// upgradeFrom runs test in a parallel subtest for each release.
func upgradeFrom(t *testing.T, releases []release, test func(t *testing.T, old, current release)) {
	t.Helper()
	if len(releases) == 0 {
		t.Fatal("LOCKSTEP_TEST_RELEASE_BINS has no release that this test applies to")
	}
	for _, old := range releases {
		t.Run(old.commit(), func(t *testing.T) {
			t.Parallel()
			test(t, old, currentRelease(t))
		})
	}
}

func requireEnv(t *testing.T, name string) string {
	t.Helper()
	value := os.Getenv(name)
	if value == "" {
		t.Fatalf("%s is not set: run the tests with make test-servers", name)
	}
	return value
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (r release) command(ctx context.Context, argv []string) *exec.Cmd {
	return exec.CommandContext(ctx, filepath.Join(string(r), argv[0]), argv[1:]...)
}

// run runs a command to its end, checks the exit code, and returns the output.
func (r release) run(t *testing.T, wantCode int, argv ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), hangLimit)
	defer cancel()
	cmd := r.command(ctx, argv)
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState.ExitCode() != wantCode {
		t.Fatalf("%s: %v, want exit code %d\n%s", cmd, err, wantCode, out)
	}
	return string(out)
}

// refuses checks that a command fails because store has format version 99.
func (r release) refuses(t *testing.T, store string, argv ...string) {
	t.Helper()
	wantText(t, r.run(t, 1, argv...), store, "found format version 99", "supports up to version", "nothing was changed", "run a release")
}

func wantText(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Fatalf("output lacks %q:\n%s", part, text)
		}
	}
}

// service is a server that keeps its arguments, and so its data and addresses, from one release to the next.
type service struct {
	argv []string
	// ready is a URL that answers 200, or an address that accepts connections, once the server is up.
	ready string
	// readyText replaces ready for a server that chooses its own addresses. The server prints it once it is up.
	readyText string
	process   *local.Process
}

func newService(c local.Command) *service {
	return &service{argv: append([]string{c.Program}, c.Args...), ready: cmp.Or(c.Ready, c.Addr)}
}

// start runs the services from this release and waits for them. It first kills any that are running.
func (r release) start(t *testing.T, services ...*service) {
	t.Helper()
	kill(services...)
	for _, s := range services {
		p, err := local.Start(local.Spec{Name: s.argv[0], Path: filepath.Join(string(r), s.argv[0]), Args: s.argv[1:], Dir: t.TempDir()})
		must(t, err)
		s.process = p
		t.Cleanup(func() {
			p.Kill()
			if t.Failed() {
				log, err := os.ReadFile(p.Log)
				must(t, err)
				t.Logf("%s %v:\n%s", r, s.argv[:2], log[max(0, len(log)-2000):])
			}
		})
	}
	for _, s := range services {
		switch {
		case s.readyText != "":
			must(t, s.process.AwaitText(t.Context(), s.readyText, hangLimit))
		case strings.HasPrefix(s.ready, "http://"):
			must(t, s.process.AwaitHTTP(t.Context(), s.ready, hangLimit))
		default:
			must(t, s.process.AwaitTCP(t.Context(), s.ready, hangLimit))
		}
	}
}

func kill(services ...*service) {
	for _, s := range services {
		if s.process != nil {
			s.process.Kill()
		}
	}
}

func freeAddr(t *testing.T) string {
	t.Helper()
	addrs, err := local.FreeAddrs(1)
	must(t, err)
	return addrs[0]
}

// eventually polls until attempt succeeds.
func eventually(t *testing.T, attempt func(context.Context) error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), hangLimit)
	defer cancel()
	for err := attempt(ctx); err != nil; err = attempt(ctx) {
		select {
		case <-ctx.Done():
			t.Fatal(err)
		case <-time.After(50 * time.Millisecond):
		}
	}
}
