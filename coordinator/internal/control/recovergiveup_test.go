package control

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/region/arbiter/arbitertest"
	"github.com/lockstep-tx/lockstep/region/topology"
)

// An older payment service replays only after the policy's end, and a transaction that no participant has logged waits for its client.
func TestLiftingThePolicyWarnsOfEachUnpostedTransaction(t *testing.T) {
	s := &Service{File: &topology.File{}, Timeout: time.Minute}
	s.Arbiter, _ = arbitertest.Start(t)
	var lines []string
	r := &RecoveryRun{s: s.Recovery(), req: RecoverRequest{Region: "east"}, progress: func(line string) { lines = append(lines, line) }}
	if err := r.liftPolicy(t.Context(), []*lostTransaction{{gid: "posted", replayed: true}, {gid: "waiting"}}); err == nil {
		t.Fatal("the policy was lifted without a deployment")
	}
	warnings := slices.DeleteFunc(lines, func(line string) bool { return !strings.HasPrefix(line, "WARNING") })
	if len(warnings) != 1 || !strings.Contains(warnings[0], "waiting") {
		t.Errorf("got %q", warnings)
	}
}
