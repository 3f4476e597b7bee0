//go:build servers && infra

package javatest

import (
	"crypto/tls"
	"crypto/x509"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/scenario"
	"github.com/lockstep-tx/lockstep/deploy/local"
	"github.com/lockstep-tx/lockstep/region/localca"
)

const project = "../../../participants/java"

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// run returns a program's output. It must exit with 0.
func run(t *testing.T, dir, program string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), program, args...)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", program, err, out)
	}
	return string(out)
}

func start(t *testing.T, program string, args ...string) *local.Process {
	t.Helper()
	p, err := local.Start(local.Spec{Name: filepath.Base(program), Path: program, Args: args, Dir: t.TempDir()})
	must(t, err)
	t.Cleanup(func() {
		p.Kill()
		if t.Failed() {
			log, err := os.ReadFile(p.Log)
			t.Logf("%s: %v\n%s", p.Name, err, log[max(0, len(log)-4000):])
		}
	})
	return p
}

// database creates a database on the server that an environment variable names.
func database(t *testing.T, variable string) (address, schema string) {
	t.Helper()
	if os.Getenv(variable) == "" {
		t.Fatal(variable, "is not set; run make test-java")
	}
	address, drop, err := scenario.Database(t.Context(), os.Getenv(variable), "java", &schema)
	must(t, err)
	t.Cleanup(func() { must(t, drop()) })
	return address, schema
}

// request sends a GET, or a POST if there is a body. It must get a 2xx response.
func request(t *testing.T, client *http.Client, url, body string) string {
	t.Helper()
	method := http.MethodPost
	if body == "" {
		method = http.MethodGet
	}
	r, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
	must(t, err)
	r.Header.Set("Content-Type", "application/json")
	response, err := client.Do(r)
	must(t, err)
	raw, err := io.ReadAll(response.Body)
	must(t, err)
	must(t, response.Body.Close())
	if response.StatusCode/100 != 2 {
		t.Fatalf("%s: %s %s", url, response.Status, raw)
	}
	return string(raw)
}

type identity struct {
	cert, key string
	pair      tls.Certificate
}

// issue returns a certificate for 127.0.0.1. Without a ca, it returns a new CA.
func issue(t *testing.T, ca *identity, name string, units ...string) *identity {
	t.Helper()
	var signer *localca.Credential
	template := localca.Authority(name)
	if ca != nil {
		signer, template = &localca.Credential{Pair: ca.pair}, localca.Loopback(name, units...)
	}
	issued, err := localca.Issue(signer, template)
	must(t, err)
	dir := t.TempDir()
	id := &identity{cert: filepath.Join(dir, "tls.crt"), key: filepath.Join(dir, "tls.key"), pair: issued.Pair}
	must(t, issued.Write(id.cert, id.key))
	return id
}

// client trusts the CA and presents the given certificates.
func (ca *identity) client(certificates ...tls.Certificate) *http.Client {
	roots := x509.NewCertPool()
	roots.AddCert(ca.pair.Leaf)
	return &http.Client{Timeout: time.Minute, Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots, Certificates: certificates}}}
}
