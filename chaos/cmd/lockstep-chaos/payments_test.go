//go:build servers

package main

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/chaos/report"
)

func schedulePrograms(t *testing.T, tags string) string {
	t.Helper()
	if testing.Short() || os.Getenv("LOCKSTEP_FURTHER_MUTANTS") == "" {
		t.Skip("make chaos-schedules runs this test")
	}
	return programs(t, tags)
}

func playSchedule(t *testing.T, tags string, args ...string) (code int, output string) {
	t.Helper()
	return playWith(t, schedulePrograms(t, tags), args...)
}

func playWith(t *testing.T, bin string, args ...string) (code int, output string) {
	t.Helper()
	var out bytes.Buffer
	code = run(t.Context(), append(args, "--out", t.TempDir(), "--bin", bin), &out, &out)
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

func TestPaymentScenariosDetectALossyTakeover(t *testing.T) {
	code, out := playSchedule(t, "chaos", "replay", "testdata/schedules/survive-unreplicated.json", "--hang-after", "90s", "--env", "LOCKSTEP_MUTANT=takeover-ignores-decisions")
	if code != report.ExitViolation || !strings.Contains(out, "east was out after") || strings.Contains(out, "the outage has ended") {
		t.Errorf("exit code %d, want a violation during the outage:\n%s", code, out)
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

// Each mutant is a branch of a shell's case statement. It replaces one command of the program $real.
func TestPaymentScenariosDetectUntrueCommands(t *testing.T) {
	const regionLoss = "replay testdata/schedules/region-loss.json"
	for name, c := range map[string]struct{ mutant, want, args string }{
		"status has no critical issue": {`"region status") "$real" "$@" | sed 's/"critical":true/"critical":false/g'`,
			"status does not stay green while clients fail", regionLoss},
		"recover does not wait": {`"region recover") timeout 60 "$real" "$@" >/dev/null 2>&1 &`,
			"region recover has succeeded, but", regionLoss},
		"verify compares nothing": {`"drift verify") true`,
			"drift verify has succeeded, but", "payments --scenario kill --env LOCKSTEP_MUTANT=watermark-too-early"},
	} {
		t.Run(name, func(t *testing.T) {
			from, bin := schedulePrograms(t, "chaos"), t.TempDir()
			script := fmt.Sprintf("#!/bin/sh\nreal='%s/lockstep'\ncase \"$1 $2\" in\n%s\n;;\n*) exec \"$real\" \"$@\"\nesac\n", from, c.mutant)
			if err := errors.Join(os.WriteFile(filepath.Join(bin, "lockstep"), []byte(script), 0o700),
				os.Symlink(filepath.Join(from, "lockstep-participants"), filepath.Join(bin, "lockstep-participants"))); err != nil {
				t.Fatal(err)
			}
			if code, out := playWith(t, bin, strings.Fields(c.args)...); code != report.ExitViolation || !strings.Contains(out, c.want) {
				t.Errorf("exit code %d:\n%s", code, out)
			}
		})
	}
}
