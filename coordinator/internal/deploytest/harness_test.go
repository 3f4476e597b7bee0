//go:build infra

package deploytest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/bench/build"
	"github.com/lockstep-tx/lockstep/deploy/local"
)

// patience only stops a test that hangs.
const patience = 4 * time.Minute

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// source returns the absolute path of a file in the checkout.
func source(t *testing.T, name string) string {
	path, err := filepath.Abs(filepath.Join("../../..", name))
	must(t, err)
	return path
}

func read(t *testing.T, path string) string {
	t.Helper()
	raw, err := os.ReadFile(path)
	must(t, err)
	return string(raw)
}

func write(t *testing.T, path, content string) string {
	t.Helper()
	must(t, os.MkdirAll(filepath.Dir(path), 0o755))
	must(t, os.WriteFile(path, []byte(content), 0o644))
	return path
}

func contains(t *testing.T, text string, wants ...string) {
	t.Helper()
	for _, want := range wants {
		if !strings.Contains(text, want) {
			t.Errorf("%q is missing from:\n%s", want, text)
		}
	}
}

// try runs a command and returns its standard output. The error includes its standard error.
func try(cmd *exec.Cmd) (string, error) {
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s%s", cmd, err, out, &stderr)
	}
	return string(out), err
}

func run(t *testing.T, path string, args ...string) string {
	t.Helper()
	out, err := try(exec.CommandContext(t.Context(), path, args...))
	must(t, err)
	return out
}

func eventually(t *testing.T, check func() error) {
	t.Helper()
	for end := time.Now().Add(patience); ; time.Sleep(500 * time.Millisecond) {
		if err := check(); err == nil || time.Now().After(end) {
			must(t, err)
			return
		}
	}
}

// succeeds repeats a command until it exits with 0.
func succeeds(t *testing.T, path string, args ...string) {
	t.Helper()
	eventually(t, func() error { _, err := try(exec.CommandContext(t.Context(), path, args...)); return err })
}

// program returns the path of one of Lockstep's programs.
func program(t *testing.T, name string) string {
	dir, err := build.Programs("")
	must(t, err)
	return filepath.Join(dir, name)
}

type process struct {
	*local.Process
	log string
}

// start runs a server until the test ends, and prints the end of its log if the test fails.
func start(t *testing.T, path string, args ...string) process {
	t.Helper()
	dir := t.TempDir()
	log := filepath.Join(dir, "log")
	p, err := local.Start(local.Spec{Name: filepath.Base(path), Path: path, Args: args, Dir: dir, Log: log})
	must(t, err)
	t.Cleanup(func() {
		if text := read(t, log); t.Failed() {
			t.Logf("%s %v:\n%s", path, args, text[max(0, len(text)-1500):])
		}
		if err := p.Stop(); err != nil {
			t.Log(err)
		}
	})
	return process{p, log}
}

func freeAddr(t *testing.T) string {
	addrs, err := local.FreeAddrs(1)
	must(t, err)
	return addrs[0]
}

// loopback returns a random loopback address, on which fixed ports are free.
func loopback() string {
	return fmt.Sprintf("127.%d.%d.%d", 1+rand.IntN(250), rand.IntN(250), 1+rand.IntN(250))
}

// send makes a GET request, or a POST if there is a body. It fails unless the status is 200 or 204.
func send(client *http.Client, url, body string, headers ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	method := http.MethodGet
	if body != "" {
		method = http.MethodPost
	}
	req, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err != nil {
		return "", err
	}
	req.Header.Set("Content-Type", "application/json")
	for i := 0; i < len(headers); i += 2 {
		req.Header.Set(headers[i], headers[i+1])
	}
	resp, err := client.Do(req)
	if err != nil {
		return "", err
	}
	raw, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK && resp.StatusCode != http.StatusNoContent {
		err = fmt.Errorf("%s: %s: %s", url, resp.Status, raw)
	}
	return string(raw), errors.Join(err, resp.Body.Close())
}

// request repeats a request until it succeeds.
func request(t *testing.T, url, body string, headers ...string) (answer string) {
	t.Helper()
	eventually(t, func() (err error) { answer, err = send(http.DefaultClient, url, body, headers...); return err })
	return answer
}

// openShop opens the accounts that order uses.
func openShop(t *testing.T, shop string) {
	for _, account := range []string{`"buyer","id":"alice","balance":77777`, `"merchant","id":"shop"`, `"article","id":"book","balance":1000`} {
		request(t, shop+"/accounts", `{"kind":`+account+`}`)
	}
}

func order(number int) string {
	return fmt.Sprintf(`{"merchant":"shop","order_no":"%d","buyer":"alice","amount":300,"items":[{"sku":"book","n":1}]}`, number)
}
