package barrier_test

import (
	"maps"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

func TestBuildTagsOmitDrivers(t *testing.T) {
	run := func(args ...string) string {
		out, err := exec.CommandContext(t.Context(), "go", append(args, "./testdata/owndriver")...).CombinedOutput()
		if err != nil {
			t.Fatalf("go %v: %v\n%s", args, err, out)
		}
		return string(out)
	}
	modules := map[string]string{"lockstep_no_postgres": "jackc/pgx", "lockstep_no_mysql": "go-sql-driver", "lockstep_no_sqlite": "modernc.org"}
	printed := run("run", "-tags", strings.Join(slices.Sorted(maps.Keys(modules)), ","))
	for tag := range modules {
		if !strings.HasPrefix(printed, "[sqlite]") || !strings.Contains(printed, tag) {
			t.Errorf("with %s, the program prints %s", tag, printed)
		}
		linked := run("list", "-deps", "-tags", tag)
		for other, module := range modules {
			if isLinked := strings.Contains(linked, module); isLinked == (other == tag) {
				t.Errorf("with %s, %s is linked: %t", tag, module, isLinked)
			}
		}
	}
}
