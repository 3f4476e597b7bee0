package main

import (
	"strings"
	"testing"
)

func TestTheProductionProfileRefusesWhatItWouldIgnore(t *testing.T) {
	for cause, args := range map[string][]string{
		"cannot be combined":         {"--nightly"},
		`does not run scenario "K1"`: {"--scenario", "P1,K1"},
		"no Apache Kafka jars":       {"--scenario", "P1"},
	} {
		var out strings.Builder
		args = append([]string{"run", "--profile", "production", "--kafka-libs", t.TempDir(), "--out", t.TempDir()}, args...)
		if code := run(t.Context(), args, &out, &out); code != exitUsage || !strings.Contains(out.String(), cause) {
			t.Errorf("%v: exit code %d: %s", args, code, &out)
		}
	}
}
