package docs

import (
	"os/exec"
	"strings"
	"testing"
)

// go test -skip applies to every package, so a name that two packages use would skip both tests.
func TestEachLongTestExistsOnceAndBacksNoGuarantee(t *testing.T) {
	declared, err := exec.Command("git", "-C", root, "grep", "-h", "^func Test", "--", "*_test.go").Output()
	if err != nil {
		t.Fatalf("list the tests: %v", err)
	}
	guarantees := read(t, "reference/guarantees.md")
	for line := range strings.Lines(read(t, "../deploy/dev/long-tests.txt")) {
		name, _, _ := strings.Cut(strings.TrimSpace(line), "/")
		if name == "" || name[0] == '#' {
			continue
		}
		if n := strings.Count(string(declared), "func "+name+"("); n != 1 {
			t.Errorf("%d tests are named %s", n, name)
		}
		if strings.Contains(guarantees, "`"+name+"`") {
			t.Errorf("reference/guarantees.md names %s, so CI must run it", name)
		}
	}
}
