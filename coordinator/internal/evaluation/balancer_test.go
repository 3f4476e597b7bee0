//go:build servers

package evaluation

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// serveDNS answers every query with 127.0.0.1, and returns its address.
func serveDNS(t *testing.T) string {
	t.Helper()
	conn, err := net.ListenPacket("udp", "127.0.0.1:0")
	must(t, err)
	t.Cleanup(func() { must(t, conn.Close()) })
	go func() {
		const header, typeAndClass = 12, 4
		for query := make([]byte, 512); ; {
			_, from, err := conn.ReadFrom(query)
			if err == nil {
				question := query[header : header+bytes.IndexByte(query[header:], 0)+1+typeAndClass]
				answer := append([]byte{query[0], query[1], 0x81, 0x80, 0, 1, 0, 1, 0, 0, 0, 0}, question...)
				_, err = conn.WriteTo(append(answer, 0xc0, header, 0, 1, 0, 1, 0, 0, 0, 1, 0, 4, 127, 0, 0, 1), from)
			}
			if errors.Is(err, net.ErrClosed) {
				return
			} else if err != nil {
				t.Error(err)
			}
		}
	}()
	return conn.LocalAddr().String()
}

func TestHAProxyResolvesNamesLaterAndClosesItsConnectionsAfterAReload(t *testing.T) {
	t.Parallel()
	region := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusOK) }))
	region.Config.ErrorLog = log.New(io.Discard, "", 0) // Health checks reset their connections.
	region.StartTLS()
	defer region.Close()
	dir := t.TempDir()
	in := func(name string) string { return filepath.Join(dir, name) }
	must(t, os.WriteFile(in("ca.crt"), pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: region.Certificate().Raw}), 0o600))
	named := strings.Replace(region.Listener.Addr().String(), "127.0.0.1", "east.test", 1)
	config, err := balancer{CA: in("ca.crt"), Connections: 100,
		Listen:  addresses{Payments: "unix@payments", HTTP: "unix@http", GRPC: "unix@grpc", Admin: "127.0.0.1:1"},
		Regions: map[string]map[int]addresses{"east": {1: {named, named, named, named}}}}.render()
	must(t, err)
	// The name has no address at the start, and only the test's DNS server is asked.
	config = strings.NewReplacer("parse-resolv-conf", "nameserver test "+serveDNS(t), "init-addr libc,none", "init-addr none",
		"bind 127.0.0.1:1", "bind unix@admin", "addr 127.0.0.1:1", "addr "+region.Listener.Addr().String()).Replace(config)
	must(t, os.WriteFile(in("haproxy.cfg"), []byte(config), 0o600))
	program, err := exec.LookPath("haproxy")
	if err != nil && !errors.Is(err, exec.ErrNotFound) {
		t.Fatal(err)
	}
	haproxy := exec.CommandContext(t.Context(), cmp.Or(program, "/usr/sbin/haproxy"), "-db", "-f", "haproxy.cfg")
	haproxy.Dir, haproxy.Stderr = dir, t.Output()
	must(t, haproxy.Start())
	t.Cleanup(func() { t.Log("HAProxy has ended:", haproxy.Wait()) })

	trust := &tls.Config{RootCAs: x509.NewCertPool(), ServerName: "127.0.0.1"}
	trust.RootCAs.AddCert(region.Certificate())
	deadline := time.Now().Add(30 * time.Second)
	conn, err := tls.Dial("unix", in("grpc"), trust)
	for ; err != nil && time.Now().Before(deadline); conn, err = tls.Dial("unix", in("grpc"), trust) {
		time.Sleep(100 * time.Millisecond)
	}
	must(t, err)
	defer func() { must(t, conn.NetConn().Close()) }()
	must(t, haproxy.Process.Signal(syscall.SIGUSR1)) // A reload sends this to the old process.
	must(t, conn.SetReadDeadline(time.Now().Add(30*time.Second)))
	if _, err := conn.Read(make([]byte, 1)); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("the old process has kept its connection: %v", err)
	}
}
