package scenario

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/chaos/check"
	"github.com/lockstep-tx/lockstep/chaos/history"
	"github.com/lockstep-tx/lockstep/coordinator/bench/build"
)

// playRetryScenario requires a scenario to pass, and returns its evidence.
func playRetryScenario(t *testing.T, s Scenario, brief bool) []byte {
	t.Helper()
	bin, err := build.Programs("")
	if err != nil {
		t.Fatal(err)
	}
	o := Options{Dir: t.TempDir(), Bin: bin, Seed: 1, Brief: brief, Say: t.Logf}
	if res := Run(t.Context(), s, o); res.Verdict != check.Passed {
		t.Fatalf("%s: %s %s", res.Verdict, res.Harness, strings.Join(res.Reasons, "\n"))
	}
	raw, err := os.ReadFile(filepath.Join(o.Dir, "retries.json"))
	if err != nil {
		t.Fatal(err)
	}
	return raw
}

func TestRetriesAtEveryStageUnderEveryPolicy(t *testing.T) {
	if testing.Short() {
		t.Skip("four failovers of real processes: make test-full runs this test")
	}
	t.Parallel()
	for _, s := range retryScenarios() {
		t.Run(s.ID, func(t *testing.T) { playRetryScenario(t, s, false) })
	}
}

func TestTheFailoverRunbooksEndWithEveryAccountCorrect(t *testing.T) {
	t.Parallel()
	evidence := playRetryScenario(t, retryScenarios()[2], true)
	for want, plant := range map[string]func(*check.Retries, *check.Request){
		"west: spender has": func(e *check.Retries, _ *check.Request) { e.Balances["west"]["spender"]++ },
		"is missing":        func(e *check.Retries, _ *check.Request) { delete(e.Balances["east"], "spender") },
		"add up to": func(e *check.Retries, q *check.Request) { // a second charge conserves money and keeps the replicas equal
			for account, amount := range q.Effects {
				e.Balances["east"][account] += amount
				e.Balances["west"][account] += amount
			}
		},
		"then committed": func(_ *check.Retries, q *check.Request) { q.Answers[0].Value = history.Aborted },
		"was rejected":   func(_ *check.Retries, q *check.Request) { q.Answers[0].Rejected = true },
		"never got":      func(_ *check.Retries, q *check.Request) { q.Answers = nil },
	} {
		var e check.Retries
		if err := json.Unmarshal(evidence, &e); err != nil {
			t.Fatal(err)
		}
		plant(&e, &e.Requests[slices.IndexFunc(e.Requests, func(q check.Request) bool { return q.Answers[len(q.Answers)-1].Value == history.Committed })])
		if got := e.Check().Violations; !strings.Contains(strings.Join(got, "\n"), want) {
			t.Errorf("the planted fault %q is reported as %q", want, got)
		}
	}
}
