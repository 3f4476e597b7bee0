package dev

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestDevReportsACrashAndRemovesItsAddresses(t *testing.T) {
	d, dir := new(dev), filepath.Join(t.TempDir(), "dev")
	_, stop := startDev(t, d, Config{Lockstep: program(t), Dir: dir, Keep: true})
	_, err := Ask(t.Context(), dir, Request{Region: "east", Manual: true})
	noError(t, err)
	d.region("west").Broker.Process().Kill()
	const report = "west/broker has ended (signal: killed)"
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	isReported := d.Out.(*lines).await(ctx, report)
	stop()
	if out := fmt.Sprint(d.Out); !isReported || strings.Count(out, "has ended") != 1 {
		t.Errorf("want one report, for the crash:\n%s", out)
	}
	if _, err := os.Stat(filepath.Join(dir, "env")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a script would take the stopped regions for ready: %v", err)
	}
}
