package fault

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/proc"
)

func TestAnAbortedHandoverIsToldFromOtherFailures(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "lockstep"), []byte("#!/bin/sh\necho $OUTPUT; exit 1"), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir)
	a := moved{e: Env{Deployment: &proc.Deployment{Regions: [2]*proc.Region{{}, {}}}}}
	for output, want := range map[string]bool{"lockstep: it was aborted: deadline exceeded": true, "lockstep: unknown flag": false} {
		t.Setenv("OUTPUT", output)
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		if err := a.handover(ctx, "east", "west"); err == nil || errors.Is(err, ErrAborted) != want {
			t.Errorf("%s: %v", output, err)
		}
		cancel()
	}
}
