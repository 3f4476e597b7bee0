package report

import (
	"encoding/xml"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/chaos/check"
	"github.com/lockstep-tx/lockstep/chaos/scenario"
)

func verdicts(v ...check.Verdict) *Run {
	r := &Run{}
	for _, x := range v {
		r.Scenarios = append(r.Scenarios, scenario.Result{ID: "S" + string(x), Verdict: x})
	}
	return r
}

func TestExitCodesInTheirOrder(t *testing.T) {
	harness := verdicts(check.Passed, check.Inconclusive, check.Inconclusive)
	harness.Scenarios[2].Harness = "it did not start"
	broken := verdicts(check.Inconclusive, check.Failed)
	broken.Scenarios[0].Harness = "it did not start"
	unrun := verdicts(check.Passed)
	unrun.Unrun = []string{"M8"}
	for _, c := range []struct {
		what string
		run  *Run
		want int
	}{
		{"all held", verdicts(check.Passed, check.Skipped), ExitHeld},
		{"one is inconclusive", verdicts(check.Passed, check.Inconclusive), ExitInconclusive},
		{"nothing ran", &Run{}, ExitInconclusive},
		{"everything was skipped", verdicts(check.Skipped), ExitInconclusive},
		{"the budget was used up", unrun, ExitInconclusive},
		{"the suite failed", harness, ExitHarness},
		{"a violation beside all that", broken, ExitViolation},
	} {
		if got := c.run.Exit(); got != c.want {
			t.Errorf("%s: exit %d, want %d", c.what, got, c.want)
		}
	}
}

// What --strict makes red is red in every report, and in what check says of them later.
func TestAStrictRunIsRedInEveryReport(t *testing.T) {
	skipped := verdicts(check.Passed, check.Skipped)
	skipped.Strict = true
	unseen := verdicts(check.Passed)
	unseen.Scenarios[0].Rare = []check.Rare{{What: "a leader changed", N: 2}, {What: "two faults overlapped"}}
	if unseen.Exit() != ExitHeld {
		t.Error("a part of a set need not show everything")
	}
	unseen.Whole = true
	for what, r := range map[string]*Run{"skipped": skipped, "two faults overlapped": unseen} {
		dir := t.TempDir()
		if err := r.Write(dir); err != nil {
			t.Fatal(err)
		}
		back, err := Load(dir)
		if err != nil || back.Exit() != ExitInconclusive {
			t.Errorf("%s: result.json says %d, %v", what, back.Exit(), err)
		}
		for file, want := range map[string]string{"junit.xml": `failures="1"`, "report.html": `<span class="badge inconclusive">`} {
			raw, err := os.ReadFile(filepath.Join(dir, file))
			if err != nil || !strings.Contains(string(raw), want) || !strings.Contains(string(raw), what) {
				t.Errorf("%s: %s does not have %s and the reason, %v", what, file, want, err)
			}
		}
	}
}

func TestJUnitCountsAndSaysHowToRepeat(t *testing.T) {
	r := verdicts(check.Passed, check.Failed, check.Inconclusive, check.Skipped)
	r.Scenarios[1].Checks = []check.Result{{ID: "I1", Count: 1, Violations: []string{"a < b & c"}}}
	dir := t.TempDir()
	if err := r.Write(dir); err != nil {
		t.Fatal(err)
	}
	raw, err := os.ReadFile(filepath.Join(dir, "junit.xml"))
	if err != nil {
		t.Fatal(err)
	}
	var s suite
	if err := xml.Unmarshal(raw, &s); err != nil {
		t.Fatal(err)
	}
	if s.Tests != 5 || s.Failures != 3 || s.Skipped != 1 || s.Errors != 0 {
		t.Errorf("%+v", s)
	}
	if k := s.Cases[3]; k.Failure == nil || !strings.HasPrefix(k.Failure.Message, "inconclusive") || !strings.Contains(k.Failure.Message, "--scenario") {
		t.Errorf("an inconclusive scenario is %+v", k)
	}
	back, err := Load(dir)
	if err != nil || back.Summary() != "1 passed, 1 failed, 1 inconclusive, 1 skipped" {
		t.Errorf("%v, %v", back, err)
	}
}

func TestTheTerminalReportIsShortAndBlamesTheRightParty(t *testing.T) {
	r := verdicts(check.Failed)
	r.Scenarios[0].Rare = []check.Rare{{What: "a leader changed", N: 2}, {What: "two faults overlapped"}}
	r.Scenarios[0].Checks = []check.Result{
		{ID: "I1", Title: "money is conserved", Count: 1, Violations: []string{"ann has 1 too many"}},
		{ID: "I2"}, {ID: "I3"},
		{ID: "I6", Title: "every effect is posted exactly once", Required: true, Skipped: "it applies only to the wallet"},
	}
	var out strings.Builder
	One(&out, &r.Scenarios[0])
	One(&out, &scenario.Result{Verdict: check.Inconclusive, Mistake: true, Harness: "error in the topology file t.yaml"})
	r.Sometimes(&out)
	for text, want := range map[string]bool{
		"I1 (money is conserved) FAILED": true, "ann has 1 too many": true, "checkers passed: I2, I3": true,
		"I6 (every effect is posted exactly once) skipped: it applies only to the wallet": true,
		"1 of the 2 edge cases": true, "a leader changed": false,
		"error in the topology file t.yaml": true, "error in the suite": false,
	} {
		if strings.Contains(out.String(), text) != want {
			t.Errorf("%q is printed: %t, want %t\n%s", text, !want, want, &out)
		}
	}
	r.Whole = true
	if r.Sometimes(&out); !strings.Contains(out.String(), "never seen: two faults overlapped") {
		t.Errorf("a run that requires every situation does not name the missing one:\n%s", &out)
	}
}

func TestAStrictRunAcceptsAnInapplicableScenario(t *testing.T) {
	r := verdicts(check.Passed, check.Skipped)
	r.Strict, r.Scenarios[1].Inapplicable = true, true
	if code := r.Exit(); code != ExitHeld {
		t.Errorf("exit %d", code)
	}
}
