//go:build servers

package main

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/chaos/report"
)

func playSchedule(t *testing.T, tags string, args ...string) (code int, output string) {
	t.Helper()
	if testing.Short() || os.Getenv("LOCKSTEP_FURTHER_MUTANTS") == "" {
		t.Skip("make chaos-schedules runs this test")
	}
	var out bytes.Buffer
	code = run(t.Context(), append(args, "--out", t.TempDir(), "--bin", programs(t, tags)), &out, &out)
	return code, out.String()
}

func TestSavedSchedulesPass(t *testing.T) {
	files, err := filepath.Glob("testdata/schedules/*.json")
	if err != nil || len(files) == 0 {
		t.Fatalf("no schedules: %v", err)
	}
	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) {
			if code, out := playSchedule(t, "", "replay", file); code != report.ExitHeld {
				t.Errorf("exit code %d:\n%s", code, out)
			}
		})
	}
}

func TestPaymentScenariosDetectLostReplication(t *testing.T) {
	code, out := playSchedule(t, "chaos", "payments", "--scenario", "kill", "--hang-after", "1m", "--env", "LOCKSTEP_MUTANT=watermark-too-early")
	if code != report.ExitViolation || !strings.Contains(out, "the outcomes that clients received add up to") {
		t.Errorf("exit code %d:\n%s", code, out)
	}
}

func TestPaymentScenariosDetectUntrueReports(t *testing.T) {
	for mutant, c := range map[string]struct{ want, args string }{
		"status-ignores-paths":    {"status does not stay green while clients fail", "replay testdata/schedules/failing-account.json"},
		"verify-ignores-findings": {"no command reports success while rows are wrong", "payments --scenario drift"},
	} {
		t.Run(mutant, func(t *testing.T) {
			code, out := playSchedule(t, "chaos", append(strings.Fields(c.args), "--env", "LOCKSTEP_MUTANT="+mutant)...)
			if code != report.ExitViolation || !strings.Contains(out, c.want) {
				t.Errorf("exit code %d:\n%s", code, out)
			}
		})
	}
}
