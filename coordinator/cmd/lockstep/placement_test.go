package main

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/region/registry"
)

// expect runs a command line and checks its exit code and output.
func (w *world) expect(line string, exit int, want ...string) {
	w.t.Helper()
	out, code := w.command(strings.Fields(line)...)
	for _, text := range want {
		if code != exit || !strings.Contains(out, text) {
			w.t.Errorf("%s: exit %d, want %d and %q in:\n%s", line, code, exit, text, out)
		}
	}
}

const failOverEast = "region failover --from east --to west --at-risk block --fenced-by power --confirm-region east --plan any"

func TestPlacementsAreShownAndGuardMoves(t *testing.T) {
	t.Parallel()
	w := left(t) // east is down, so every preflight fails; the participant's line is what matters
	srv := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(srv.Close)
	// A row written before placements existed.
	old := registry.Participant{Name: "credits", Can: &registry.Capabilities{}, Endpoints: map[string]string{"east": srv.URL + "/e", "west": srv.URL + "/w"}}
	if err := registry.Set(t.Context(), w.arbiter, old); err != nil {
		t.Fatal(err)
	}
	const handover = "region plan --from east --to west"
	w.expect("participant list", exitOK, "pinned (inferred)", "shared (inferred)", "replicated (inferred)")
	w.expect(handover, exitFailure, "FAIL participant credits", "set credits --placement shared")
	w.expect("participant set credits --placement nowhere", exitUsage, "not shared, pinned or replicated")
	w.expect("participant set credits --placement replicated", exitFailure, "must serve apply")

	w.expect(failOverEast+" --slots 0-3", exitFailure, "credits is pinned (inferred): the accounts of 2 slots stay in east and are UNAVAILABLE")
	w.expect("participant list -o json", exitOK, `"pins":{"east":[0,2,4,`)
	w.expect("region failback --from west --to east --dry-run", exitFailure, "ok   participant credits")

	w.expect("participant set credits --placement pinned", exitOK, "placement: pinned\n")
	w.expect(handover, exitFailure, "ok   participant credits", "the accounts of 510 slots stay in east")
	w.expect("participant set credits --placement shared", exitFailure, "from east to west, where its data may be stale")
	w.expect("participant set credits --placement shared --force", exitOK, "placement: shared\n")
	w.expect("participant probe credits", exitOK, "placement: shared\n")
	w.expect(handover, exitFailure, "ok   participant credits", "placement shared: no data needs to move")

	w.expect("participant set wallet --placement shared", exitFailure, "--placement shared --force")
	w.expect("participant set wallet --placement shared --force", exitOK, "NO COPIES", "NOT MOVABLE")
}
