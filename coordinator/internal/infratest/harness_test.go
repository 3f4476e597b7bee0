//go:build servers && infra

package infratest

import (
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	_ "github.com/jackc/pgx/v5/stdlib"

	"github.com/lockstep-tx/lockstep/coordinator/bench/build"
	"github.com/lockstep-tx/lockstep/deploy/local"
)

const (
	patience = 2 * time.Minute
	password = "s3cret-word"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// await polls until the text that get returns matches pattern.
func await(t *testing.T, pattern string, get func() string) {
	t.Helper()
	for deadline := time.Now().Add(patience); ; time.Sleep(250 * time.Millisecond) {
		if text := get(); regexp.MustCompile(pattern).MatchString(text) {
			return
		} else if time.Now().After(deadline) {
			t.Fatalf("want %q, got:\n%.4000s", pattern, text)
		}
	}
}

func expect(t *testing.T, text string, patterns ...string) {
	t.Helper()
	for _, pattern := range patterns {
		if !regexp.MustCompile(pattern).MatchString(text) {
			t.Fatalf("want %q, got:\n%.6000s", pattern, text)
		}
	}
}

func freeAddr(t *testing.T) string {
	addrs, err := local.FreeAddrs(1)
	must(t, err)
	return addrs[0]
}

func tempFile(t *testing.T, content string) string {
	path := filepath.Join(t.TempDir(), "file")
	must(t, os.WriteFile(path, []byte(content), 0o600))
	return path
}

func cached(t *testing.T, name string) string {
	dir, err := os.UserCacheDir()
	must(t, err)
	return filepath.Join(dir, "lockstep-dev", name)
}

// process is a server that can be killed and started again.
type process struct {
	*local.Process
	t    *testing.T
	spec local.Spec
}

func start(t *testing.T, path string, args ...string) *process {
	p := &process{t: t, spec: local.Spec{Name: filepath.Base(path), Path: path, Args: args, Dir: t.TempDir(), Log: tempFile(t, "")}}
	p.restart()
	t.Cleanup(func() {
		p.Kill()
		if log := p.log(); t.Failed() {
			t.Logf("end of the log of %s:\n%s", p.spec.Name, log[max(0, len(log)-1500):])
		}
	})
	return p
}

func (p *process) restart() {
	if p.Process != nil {
		p.Kill()
	}
	var err error
	p.Process, err = local.Start(p.spec)
	must(p.t, err)
}

func (p *process) log() string {
	raw, err := os.ReadFile(p.spec.Log)
	must(p.t, err)
	return string(raw)
}

func program(t *testing.T) string {
	dir, err := build.Programs("")
	must(t, err)
	return filepath.Join(dir, "lockstep")
}

// lockstep runs a command and returns "exit N" followed by its output.
func lockstep(t *testing.T, command string, flags ...string) string {
	path := program(t)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, path, append(strings.Fields(command), flags...)...)
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState == nil {
		t.Fatal(err)
	}
	return fmt.Sprintf("exit %d\n%s", cmd.ProcessState.ExitCode(), out)
}

// request returns the status code followed by the body, or the error. With a body it is a POST.
func request(address, body string) string {
	client := &http.Client{Timeout: 30 * time.Second}
	var resp *http.Response
	var err error
	if body == "" {
		resp, err = client.Get("http://" + address)
	} else {
		resp, err = client.Post("http://"+address, "application/json", strings.NewReader(body))
	}
	if err != nil {
		return err.Error()
	}
	raw, err := io.ReadAll(resp.Body)
	if err := errors.Join(err, resp.Body.Close()); err != nil {
		return err.Error()
	}
	return fmt.Sprintf("%d %s", resp.StatusCode, raw)
}

type coordinator struct {
	*process
	api, rpc, admin string
	flags           []string
}

func newCoordinator(t *testing.T, flags ...string) *coordinator {
	c := &coordinator{api: freeAddr(t), rpc: freeAddr(t), admin: freeAddr(t)}
	c.flags = slices.Concat(flags, []string{"--http-addr", c.api, "--grpc-addr", c.rpc, "--admin-addr", c.admin})
	return c
}

func (c *coordinator) serve(t *testing.T) *coordinator {
	c.process = start(t, program(t), append([]string{"serve"}, c.flags...)...)
	return c
}

func (c *coordinator) readiness() string { return request(c.admin+"/readyz", "") }
func (c *coordinator) status() string    { return request(c.admin+"/v1/region/status", "") }
func (c *coordinator) doctor() string    { return lockstep(c.t, "doctor", c.flags...) }

// open begins a TCC transaction with one branch that calls no participant.
func (c *coordinator) open(gid string, payloadBytes int) string {
	if answer := request(c.api+"/api/dtmsvr/prepare", fmt.Sprintf(`{"gid":%q,"trans_type":"tcc","timeout_to_fail":3600}`, gid)); !strings.HasPrefix(answer, "200") {
		return answer
	}
	return request(c.api+"/api/dtmsvr/registerBranch",
		fmt.Sprintf(`{"gid":%q,"trans_type":"tcc","branch_id":"01","confirm":"","cancel":"","data":%q}`, gid, strings.Repeat("x", payloadBytes)))
}

func (c *coordinator) commit(gid string) string {
	return request(c.api+"/api/dtmsvr/submit", fmt.Sprintf(`{"gid":%q,"trans_type":"tcc"}`, gid))
}

func execute(t *testing.T, address, statement string) {
	t.Helper()
	db, err := sql.Open("pgx", address)
	must(t, err)
	_, err = db.Exec(statement)
	must(t, errors.Join(err, db.Close()))
}

// newJournal returns the URL of an empty PostgreSQL database.
func newJournal(t *testing.T) string {
	base := os.Getenv("LOCKSTEP_TEST_POSTGRES_URL")
	if base == "" {
		t.Fatal("LOCKSTEP_TEST_POSTGRES_URL is not set; run make test-infra")
	}
	name := "infra_" + strings.ToLower(rand.Text())
	execute(t, base, "CREATE DATABASE "+name)
	t.Cleanup(func() { execute(t, base, "DROP DATABASE "+name+" WITH (FORCE)") })
	address, err := url.Parse(base)
	must(t, err)
	address.Path = "/" + name
	return address.String()
}
