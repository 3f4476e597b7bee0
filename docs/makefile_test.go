package docs

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// A benchmark exits 0 on a missed target unless it is given --check.
func TestMakeChecksEveryBenchmarkTarget(t *testing.T) {
	runs := regexp.MustCompile(`(?:run \./coordinator/bench/cmd|bin)/(bench-[a-z]+).*`).FindAllStringSubmatch(read(t, filepath.Join(root, "Makefile")), -1)
	if len(runs) < 10 {
		t.Fatalf("found only these benchmark commands: %q", runs)
	}
	for _, run := range runs {
		const hasNoTarget = "bench-xa"
		if run[1] != hasNoTarget && !strings.Contains(run[0], " --check") {
			t.Errorf("the Makefile runs a benchmark without --check: %s", run[0])
		}
	}
}
