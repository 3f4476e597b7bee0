package docs

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/bench/build"
	"github.com/lockstep-tx/lockstep/deploy/local"
)

var (
	shellBlock = regexp.MustCompile("(?ms)^```sh\n(.*?)^```")
	guidePort  = regexp.MustCompile(`\b3[67][0-9]{3}\b`)
)

// runGuide executes a page's sh blocks in one bash session in an empty directory, and returns their output.
// Only the port numbers are changed. Any failing command fails the test.
func runGuide(t *testing.T, page string) string {
	t.Helper()
	return runGuideBetween(t, "", page, "")
}

// runGuideBetween also runs two scripts in the page's session.
func runGuideBetween(t *testing.T, before, page, after string) string {
	t.Helper()
	bin, err := build.Programs("")
	if err != nil {
		t.Fatal(err)
	}
	script := "set -euo pipefail\ntrap 'echo \"FAILED: $BASH_COMMAND\"' ERR\n" + before
	for _, block := range shellBlock.FindAllStringSubmatch(read(t, page), -1) {
		script += block[1]
	}
	script += after
	// The files of lockstep init get the same ports. The brackets keep each pattern from being replaced below.
	if command := regexp.MustCompile(`(?m)^lockstep init.*`).FindString(script); command != "" {
		edit := "\nsed -i"
		for port := range strings.FieldsSeq("36780 36784 36788 36789 36790 36792 36795 36796 36797 36798 36800 37780 37788 37789 37790 37792 37800") {
			edit += " -e 's/:[3]" + port[1:] + "/:" + port + "/'"
		}
		script = strings.Replace(script, command, command+edit+" *.yaml haproxy.cfg", 1)
	}
	written := slices.Compact(slices.Sorted(slices.Values(guidePort.FindAllString(script, -1))))
	free, err := local.FreePorts(len(written))
	if err != nil {
		t.Fatal(err)
	}
	script = guidePort.ReplaceAllStringFunc(script, func(port string) string { return strconv.Itoa(free[slices.Index(written, port)]) })

	// The output goes to a file: the servers inherit it, and a pipe would stay open until they exit.
	output, err := os.Create(filepath.Join(t.TempDir(), "output"))
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 6*time.Minute)
	defer cancel()
	shell := exec.CommandContext(ctx, "bash", "-c", script)
	shell.Dir, shell.Stdout, shell.Stderr = t.TempDir(), output, output
	shell.Env = []string{"PATH=" + bin + string(os.PathListSeparator) + os.Getenv("PATH"), "HOME=" + shell.Dir}
	shell.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := shell.Start(); err != nil {
		t.Fatal(err)
	}
	runErr := shell.Wait()
	endGroup(t, shell.Process.Pid)
	if err := output.Close(); err != nil {
		t.Error(err)
	}
	out := read(t, output.Name())
	if runErr != nil {
		logs, err := filepath.Glob(filepath.Join(shell.Dir, "*.log"))
		if err != nil {
			t.Error(err)
		}
		for _, name := range logs {
			log := read(t, name)
			t.Logf("%s:\n%s", filepath.Base(name), log[max(0, len(log)-4000):])
		}
		t.Fatalf("%s: %v\n%s", page, runErr, out)
	}
	t.Log(out)
	return out
}

// endGroup kills the servers that a guide left running, and waits until they no longer write to its directory.
func endGroup(t *testing.T, group int) {
	t.Helper()
	if err := syscall.Kill(-group, syscall.SIGKILL); err != nil && err != syscall.ESRCH {
		t.Error(err)
	}
	for end := time.Now().Add(5 * time.Second); syscall.Kill(-group, 0) == nil && time.Now().Before(end); {
		time.Sleep(20 * time.Millisecond)
	}
}

func wantInOrder(t *testing.T, out string, patterns ...string) {
	t.Helper()
	for _, pattern := range patterns {
		at := regexp.MustCompile(pattern).FindStringIndex(out)
		if at == nil {
			t.Fatalf("the rest of the output does not match %q:\n%s", pattern, strings.TrimSpace(out))
		}
		out = out[at[1]:]
	}
}

func TestTheReadmesTransactionRunsAsWritten(t *testing.T) {
	wantInOrder(t, runGuide(t, "../README.md"), `"state":"paid"`)
}

func TestTheQuickStartRunsAsWritten(t *testing.T) {
	wantInOrder(t, runGuide(t, "quickstart.md"), `"state":"paid"`, `committed`, `confirm`, `"settled":true`, `payout,+CNY,+1\.98`)
}

func TestTheOlderServicesGuideRunsAsWritten(t *testing.T) {
	wantInOrder(t, runGuide(t, "older-services.md"), `first`, `committed`, `confirm`, `"state":"paid"`)
}

func TestTheHTTPGuideRunsAsWritten(t *testing.T) {
	wantInOrder(t, runGuide(t, "http-api.md"), `PHASE_COMMITTED`, `PHASE_COMMITTED`, `"alice"[^}]*\b700\b`, `branches\[0\]\.id: expected a string`)
}

func TestTheJavaGuideQuotesTheExample(t *testing.T) {
	unindented := func(text string) string { return strings.Join(strings.Fields(text), " ") }
	quoted := regexp.MustCompile("(?s)```java\n(@TccTry.*?)```").FindStringSubmatch(read(t, "java.md"))
	example := read(t, "../participants/java/example/src/main/java/example/AccountService.java")
	if quoted == nil || !strings.Contains(unindented(example), unindented(quoted[1])) {
		t.Error("java.md does not quote the example's methods")
	}
}

func TestTheChannelGuideRunsAsWritten(t *testing.T) {
	// The guide's payments must fall into one day in Shanghai, which ends at 16:00 UTC.
	if left := time.Until(time.Now().Add(8 * time.Hour).Truncate(24 * time.Hour).Add(16 * time.Hour)); left < 2*time.Minute {
		time.Sleep(left)
	}
	wantInOrder(t, runGuide(t, "channels.md"), `"state":"challenged"`, `"rule":"abroad"`, `"state":"refunded"`, `"buyer alice":5000`, `"card":\{"at":"[^"]+","matched":3,"resolved":0,"cases":0`, `"wechat":\{"at":"[^"]+","matched":1,"resolved":0,"cases":0`, `"payouts":\{"CNY":53161\}`)
}
