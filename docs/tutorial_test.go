//go:build servers

package docs

import (
	"os/exec"
	"regexp"
	"testing"
)

// runTutorial runs two-regions.md between two scripts, and checks the page's own output.
func runTutorial(t *testing.T, before, after string) string {
	t.Helper()
	const findHAProxy = "PATH=$PATH:/usr/sbin\nhaproxy -v\n"
	if out, err := exec.CommandContext(t.Context(), "sh", "-c", findHAProxy).CombinedOutput(); err != nil {
		t.Fatalf("the tutorial needs the Debian package haproxy: %v\n%s", err, out)
	}
	out := runGuideBetween(t, findHAProxy+before+"\n", "two-regions.md", after)
	wantInOrder(t, out, `survives a region: yes`, `"state":"paid"`, `"state":"paid"`, `"state":"paid"`, `region east is out`,
		`survives a region: yes`, `0 findings`, `coordinator `, `"id":"alice","currency":"CNY","deposited":1000,"balance":500,`, `verified`)
	return out
}

func TestTheTwoRegionGuideRunsAsWritten(t *testing.T) {
	example := regexp.MustCompile(`\S+\.example:`).ReplaceAllString(read(t, root+"/deploy/example/haproxy.cfg"), "127.0.0.1:")
	checkExample := "sed s,/etc/lockstep/,, > example.cfg <<'END'\n" + example + "END\nhaproxy -c -f example.cfg\n"
	// East must stay without slots, however slow the machine is.
	out := runTutorial(t, "export LOCKSTEP_FAILBACK_AFTER=1h", checkExample+read(t, "testdata/balancer.sh"))
	wantInOrder(t, out, `sessions closed`, `"state":"paid"`)
}

func TestTheTwoRegionGuideFailsBackAndLimitsEachRole(t *testing.T) {
	const awaitFailback = `failed_back() { lockstep region history | grep 'fail back east'; }
retry failed_back || retry failed_back
`
	wantInOrder(t, runTutorial(t, "", awaitFailback+read(t, "testdata/privileges.sh")), `privileges checked`)
}
