package server

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/alecthomas/kong"

	"github.com/lockstep-tx/lockstep/coordinator/config"
	"github.com/lockstep-tx/lockstep/region/localca"
)

// process is a coordinator in the test's process, with everything but main.
type process struct {
	*Server
	t    *testing.T
	log  *logBuffer
	addr Addresses
	stop func() error // ends it and gives what Run gave; again: the same
}

// logBuffer keeps what was logged, for a search.
type logBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

// Write is io.Writer's.
func (l *logBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

func (l *logBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}

// parse gives the configuration that flags make, with the defaults of all others.
func parse(t *testing.T, args ...string) *config.Config {
	t.Helper()
	cfg := &config.Config{}
	p, err := kong.New(cfg)
	if err == nil {
		_, err = p.Parse(args)
	}
	if err != nil {
		t.Fatal(err)
	}
	return cfg
}

// serve runs a coordinator on an embedded etcd and free ports until the test ends, and waits until it is ready.
func serve(t *testing.T, args ...string) *process {
	t.Helper()
	return serveWith(t, func(*Server) {}, args...)
}

// serveWith lets set change what has no flag, before anything runs.
func serveWith(t *testing.T, set func(*Server), args ...string) *process {
	t.Helper()
	cfg := parse(t, append([]string{"--embedded", "--data-dir", t.TempDir(), "--http-addr=127.0.0.1:0", "--grpc-addr=127.0.0.1:0", "--admin-addr=127.0.0.1:0", "--log-level=debug"}, args...)...)
	p := &process{t: t, log: &logBuffer{}}
	ctx, cancel := context.WithCancel(context.Background())
	s, err := New(ctx, cfg, "test", slog.New(slog.NewTextHandler(p.log, &slog.HandlerOptions{Level: slog.LevelDebug})))
	if err != nil {
		cancel()
		t.Fatal(err)
	}
	set(s)
	p.Server, p.addr = s, s.Addresses()
	ran := make(chan error, 1)
	go func() { ran <- s.Run(ctx) }()
	p.stop = sync.OnceValue(func() error { cancel(); return <-ran })
	t.Cleanup(func() {
		if err := p.stop(); err != nil {
			t.Errorf("Run: %v", err)
		}
	})
	eventually(t, "the coordinator is ready", s.ready)
	return p
}

// eventually asks again and again: what is waited for depends on files, clocks and disks.
func eventually(t *testing.T, what string, ok func() bool) {
	t.Helper()
	deadline := time.NewTimer(20 * time.Second)
	defer deadline.Stop()
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for !ok() {
		select {
		case <-tick.C:
		case <-deadline.C:
			t.Fatalf("not within 20 s: %s", what)
		}
	}
}

// ask sends one HTTP request and gives the status, the headers and the body.
func ask(t *testing.T, c *http.Client, method, url, token, body string) (int, http.Header, string) {
	t.Helper()
	req, err := http.NewRequest(method, url, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	if token != "" {
		req.Header.Set("Authorization", "Bearer "+token)
	}
	resp, err := c.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	raw, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, resp.Header, string(raw)
}

// authority is a CA made for one test.
type authority struct {
	t  *testing.T
	ca *localca.Credential
}

func newAuthority(t *testing.T, name string) *authority {
	t.Helper()
	a := &authority{t: t}
	a.ca = a.issue(&x509.Certificate{
		Subject: pkix.Name{CommonName: name}, IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign, NotAfter: time.Now().Add(time.Hour),
	})
	return a
}

// issue signs a certificate, by itself where there is no CA yet.
func (a *authority) issue(c *x509.Certificate) *localca.Credential {
	a.t.Helper()
	issued, err := localca.Issue(a.ca, c)
	if err != nil {
		a.t.Fatal(err)
	}
	return issued
}

// named makes a certificate for a server or a client.
func (a *authority) named(name, unit string, until time.Time) tls.Certificate {
	a.t.Helper()
	c := &x509.Certificate{
		Subject: pkix.Name{CommonName: name}, NotAfter: until, KeyUsage: x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, DNSNames: []string{"localhost"},
	}
	if unit != "" {
		c.Subject.OrganizationalUnit = []string{unit}
	}
	return a.issue(c).Pair
}

// write puts a certificate and its key into dir and gives their files.
func (a *authority) write(dir, name string, c tls.Certificate) (cert, key string) {
	a.t.Helper()
	raw, err := x509.MarshalPKCS8PrivateKey(c.PrivateKey)
	if err != nil {
		a.t.Fatal(err)
	}
	cert, key = filepath.Join(dir, name+".pem"), filepath.Join(dir, name+"-key.pem")
	put(a.t, key, string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: raw})))
	put(a.t, cert, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Certificate[0]})))
	return cert, key
}

func (a *authority) writeCA(dir, name string) string {
	file := filepath.Join(dir, name+".pem")
	put(a.t, file, string(a.ca.CertPEM))
	return file
}

// client is a TLS configuration that trusts the authority and shows certs.
func (a *authority) client(certs ...tls.Certificate) *tls.Config {
	pool := x509.NewCertPool()
	pool.AddCert(a.ca.Pair.Leaf)
	c := &tls.Config{RootCAs: pool, MinVersion: tls.VersionTLS12}
	if len(certs) > 0 {
		// Sent whatever the server says it accepts: a stranger's is sent too.
		c.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &certs[0], nil }
	}
	return c
}

// web is an HTTP client that keeps no connection after the test.
func web(t *testing.T, c *tls.Config) *http.Client {
	tr := &http.Transport{TLSClientConfig: c}
	t.Cleanup(tr.CloseIdleConnections)
	return &http.Client{Transport: tr}
}

func put(t *testing.T, file, text string) {
	t.Helper()
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func discard() *slog.Logger { return slog.New(slog.DiscardHandler) }
