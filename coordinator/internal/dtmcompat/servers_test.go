//go:build servers

package dtmcompat

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/bench/build"
	"github.com/lockstep-tx/lockstep/coordinator/bench/proc"
)

type object = map[string]any

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func eventually(t *testing.T, what string, done func() bool) {
	t.Helper()
	for until := time.Now().Add(time.Minute); !done(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(until) {
			t.Fatalf("timed out waiting until %s", what)
		}
	}
}

func freePort(t *testing.T) int {
	ports, err := proc.FreePorts(1)
	must(t, err)
	return ports[0]
}

func local(port int) string { return fmt.Sprint("127.0.0.1:", port) }

func writeFile(t *testing.T, text string) string {
	path := filepath.Join(t.TempDir(), "file")
	must(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

// start runs a server until the test ends, and waits for its address.
func start(t *testing.T, address, path string, args ...string) *proc.Process {
	t.Helper()
	p, err := proc.Start(proc.Spec{Name: filepath.Base(path), Path: path, Args: args, Dir: t.TempDir()})
	must(t, err)
	t.Cleanup(func() {
		if p.Kill(); t.Failed() {
			log, err := os.ReadFile(p.Log)
			t.Logf("%s: %s %v", p.Name, log[max(0, len(log)-1000):], err)
		}
	})
	eventually(t, p.Name+" listens", func() bool {
		conn, err := net.Dial("tcp", address)
		return err == nil && conn.Close() == nil
	})
	return p
}

// coordinator is DTM or Lockstep.
type coordinator struct {
	*proc.Process
	http, grpc, admin string
}

// dtmConfig returns a DTM configuration file with free ports.
func dtmConfig(t *testing.T, settings string) (coordinator, string) {
	httpPort, grpcPort := freePort(t), freePort(t)
	return coordinator{http: local(httpPort), grpc: local(grpcPort)}, writeFile(t, fmt.Sprintf("HttpPort: %d\nGrpcPort: %d\nLogLevel: error\n%s", httpPort, grpcPort, settings))
}

func startDTM(t *testing.T, settings string) coordinator {
	program, err := build.DTM(t.Context())
	must(t, err)
	c, file := dtmConfig(t, settings)
	c.Process = start(t, c.grpc, program, "-c", file)
	eventually(t, "DTM answers", func() bool { return healthy(c.http + "/api/ping") })
	return c
}

// startLockstep converts the same settings with `lockstep config from-dtm`.
func startLockstep(t *testing.T, settings string, flags ...string) coordinator {
	dir, err := build.Programs("")
	must(t, err)
	c, file := dtmConfig(t, settings)
	program, admin := filepath.Join(dir, "lockstep"), local(freePort(t))
	c.admin = admin
	converted, err := exec.Command(program, "config", "from-dtm", file).Output()
	must(t, err)
	c.Process = start(t, admin, program, append([]string{"serve", "--config", writeFile(t, string(converted)), "--data-dir", t.TempDir(), "--admin-addr", admin}, flags...)...)
	eventually(t, "Lockstep is ready", func() bool { return healthy(admin + "/readyz") })
	return c
}

func healthy(address string) bool {
	response, err := http.Get("http://" + address)
	return err == nil && response.Body.Close() == nil && response.StatusCode == http.StatusOK
}

func (c coordinator) request(t *testing.T, method, path string, body any) (int, []byte) {
	t.Helper()
	raw, err := json.Marshal(body)
	must(t, err)
	request, err := http.NewRequest(method, "http://"+c.http+"/api/"+path, bytes.NewReader(raw))
	must(t, err)
	response, err := http.DefaultClient.Do(request)
	must(t, err)
	raw, err = io.ReadAll(response.Body)
	must(t, errors.Join(err, response.Body.Close()))
	return response.StatusCode, raw
}

// succeeds sends a request that must be answered with 200.
func (c coordinator) succeeds(t *testing.T, verb string, body object) {
	t.Helper()
	if status, text := c.request(t, "POST", "dtmsvr/"+verb, body); status != http.StatusOK {
		t.Errorf("%s: %s %.300v: %d %s", c.Name, verb, body, status, text)
	}
}

// status returns a transaction's status, or "" if it is unknown.
func (c coordinator) status(t *testing.T, gid string) string {
	var answer struct{ Transaction struct{ Status string } }
	if status, raw := c.request(t, "GET", "dtmsvr/query?gid="+url.QueryEscape(gid), nil); status == http.StatusOK {
		must(t, json.Unmarshal(raw, &answer))
	}
	return answer.Transaction.Status
}

// saga is a request for one action, which waits for the result.
func saga(gid, action string) object {
	return object{"gid": gid, "trans_type": "saga", "wait_result": true, "steps": []object{{"action": action, "compensate": ""}}, "payloads": []string{"{}"}}
}
