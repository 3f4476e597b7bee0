package main

import (
	"strings"
	"testing"
	"time"

	"github.com/alecthomas/kong"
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

func TestTheDefaultBudgetFitsTheProfile(t *testing.T) {
	for args, want := range map[string]time.Duration{
		"run":                                   12 * time.Minute,
		"run --profile production":              40 * time.Minute,
		"run --profile production --budget 12m": 12 * time.Minute,
		"run --budget 0s":                       0,
	} {
		var c cli
		if _, err := kong.Must(&c).Parse(strings.Fields(args)); err != nil {
			t.Fatal(err)
		}
		if got := c.Run.budget(); got != want {
			t.Errorf("%s: the budget is %v, want %v", args, got, want)
		}
	}
}
