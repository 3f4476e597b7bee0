package main

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/health"
)

// serveExpiredCertificate returns the address of a TLS server, and the file of the CA that has signed its certificate.
func serveExpiredCertificate(t *testing.T) (address, caFile string) {
	t.Helper()
	public, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{NotAfter: time.Now().Add(-time.Hour), IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}}
	certificate, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	if err != nil {
		t.Fatal(err)
	}
	caFile = filepath.Join(t.TempDir(), "ca.crt")
	if err := os.WriteFile(caFile, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate}), 0o600); err != nil {
		t.Fatal(err)
	}
	server := httptest.NewUnstartedServer(http.NotFoundHandler())
	server.TLS = &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{certificate}, PrivateKey: private}}}
	server.StartTLS()
	t.Cleanup(server.Close)
	return server.Listener.Addr().String(), caFile
}

func TestStatusNamesAnExpiredCertificateOfTheArbiter(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	address, caFile := serveExpiredCertificate(t)
	original, err := os.ReadFile(w.file)
	if err != nil {
		t.Fatal(err)
	}
	_, regions, _ := strings.Cut(string(original), "\n")
	if err := os.WriteFile(w.file, fmt.Appendf(nil, "arbiter: [%q]\narbiter-ca: %q\n%s", address, caFile, regions), 0o600); err != nil {
		t.Fatal(err)
	}
	w.status("east", `{"arbiter_ms": 5}`)
	w.status("west", `{"arbiter_ms": 5}`)
	w.admin["east"].HandleFunc(health.Path, func(out http.ResponseWriter, _ *http.Request) {
		if err := json.NewEncoder(out).Encode([]health.Component{health.Observed(health.ArbiterMember, "", address, nil)}); err != nil {
			t.Error(err)
		}
	})
	out, code := w.command("region", "status", "--timeout", "2s")
	blamesOthers := strings.Contains(out, "arbiter-ca") || strings.Contains(out, "no majority")
	if code != exitFailure || blamesOthers || !strings.Contains(out, "Renew the certificates of the arbiter's members.") || !strings.Contains(out, "arbiter not read") {
		t.Errorf("it exited with %d:\n%s", code, out)
	}
}
