package dev

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/bench/build"
	"github.com/lockstep-tx/lockstep/deploy/local"
)

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// startDev runs lockstep dev until it is ready.
func startDev(t *testing.T, d *dev, c Config) (addresses map[string]string, stop func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(context.WithoutCancel(t.Context())) // A cleanup may still use the deployment.
	out, ended := &lines{written: make(chan struct{}, 1)}, make(chan error, 1)
	c.Out = out
	go func() {
		ended <- d.run(ctx, c)
		cancel()
	}()
	if !out.await(ctx, "Ready.") {
		t.Fatalf("%v\n%s", <-ended, out)
	}
	state, err := readDevState(c.Dir)
	noError(t, err)
	return state.Addresses, func() { cancel(); noError(t, <-ended) }
}

func TestDevRunsATeamsServiceThroughALostRegionAndARestart(t *testing.T) {
	lockstep := program(t)
	const example = "../../../participants/sidecar/python/"
	dir := filepath.Join(t.TempDir(), "dev")
	var addresses map[string]string
	up := func(keep bool) (stop func()) {
		addresses, stop = startDev(t, new(dev), Config{Lockstep: lockstep, Dir: dir, Keep: keep, Topology: example + "topology.yaml"})
		return stop
	}
	await := func(method, region, path, body, want string) {
		t.Helper()
		for deadline := time.Now().Add(time.Minute); ; time.Sleep(50 * time.Millisecond) {
			request, err := http.NewRequestWithContext(t.Context(), method, "http://"+addresses[region+" service points"]+path, strings.NewReader(body))
			noError(t, err)
			response, err := http.DefaultClient.Do(request)
			noError(t, err)
			answer, err := io.ReadAll(response.Body)
			noError(t, err)
			noError(t, response.Body.Close())
			if got := response.Status + string(answer); strings.Contains(got, want) {
				return
			} else if time.Now().After(deadline) {
				t.Fatalf("%s %s in %s: %s, want %s", method, path, region, got, want)
			}
		}
	}
	transfer := func(region, key, points, want string) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if out, err := local.Output(ctx, "python3", example+"client.py", "http://"+addresses[region+" http"], key, "ann", "bob", points); err != nil || !strings.Contains(out, want) {
			t.Fatalf("transfer %s in %s: %s %v, want %s", key, region, out, err, want)
		}
	}
	ask := func(request Request) {
		t.Helper()
		out, err := Ask(t.Context(), dir, request)
		noError(t, err)
		if request.Return && (!strings.Contains(out, " slots moved") || strings.Contains(out, "a batch has arrived")) {
			t.Errorf("the failback's batches are not summarized:\n%s", out)
		}
	}

	stop := up(true)
	await("POST", "east", "/accounts", `{"id":"ann","row":{"points":100}}`, "204")
	await("POST", "east", "/accounts", `{"id":"bob"}`, "204")
	await("GET", "west", "/balances", "", `"bob":0`)
	transfer("east", "1", "30", "PHASE_COMMITTED")
	transfer("west", "1", "30", "PHASE_COMMITTED")
	transfer("west", "2", "71", "below_min")
	for _, region := range devRegions {
		await("GET", region, "/balances", "", `"ann":70,"ann:held":0,"ann:redeemed":30,"bob":30`)
	}
	await("POST", "west", "/accounts/ann/close", "", "account_not_empty")

	ask(Request{Region: "east", AtRisk: "allow"})
	transfer("west", "3", "70", "PHASE_COMMITTED")
	ask(Request{Region: "east", Return: true})
	stop()

	defer up(false)()
	for _, region := range devRegions {
		await("GET", region, "/accounts/bob", "", `"points":100`)
		await("POST", region, "/accounts/ann/close", "", "204")
	}
	if err := Run(t.Context(), Config{Out: io.Discard, Lockstep: lockstep, Dir: dir}); err == nil || !strings.Contains(err.Error(), "another lockstep dev") {
		t.Errorf("a second start on the directory: %v", err)
	}
}

func TestDevDeletesNoDirectoryOfSomeoneElse(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "notes")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	err := Run(t.Context(), Config{Out: io.Discard, Dir: dir})
	if _, statErr := os.Stat(file); statErr != nil || err == nil || !strings.Contains(err.Error(), "is not empty") {
		t.Errorf("%v; the file: %v", err, statErr)
	}
}

func program(t *testing.T) string {
	t.Helper()
	dir, err := build.Programs("")
	noError(t, err)
	return filepath.Join(dir, "lockstep")
}

// lines is an output that several goroutines write to.
type lines struct {
	mu      sync.Mutex
	buf     bytes.Buffer
	written chan struct{}
}

func (l *lines) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	select {
	case l.written <- struct{}{}:
	default:
	}
	return l.buf.Write(b)
}

func (l *lines) String() string { l.mu.Lock(); defer l.mu.Unlock(); return l.buf.String() }

// await reports whether text was written before ctx ended.
func (l *lines) await(ctx context.Context, text string) bool {
	for !strings.Contains(l.String(), text) {
		select {
		case <-l.written:
		case <-ctx.Done():
			return false
		}
	}
	return true
}
