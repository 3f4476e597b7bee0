package main

import (
	"crypto/tls"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
)

func TestReconciliationPresentsItsCertificate(t *testing.T) {
	w := newReconWorld(t)
	w.write("outbox/acme_20241120.csv", "m,1,100,OK,2024-11-20T12:00:01Z\nm,2,250,OK,2024-11-20T13:00:00Z\nT,2,350\n")
	w.do(exitOK, "fetch")
	w.do(exitOK, "load")
	w.do(exitFailure, "run", "--day", "2024-11-20")
	id := strings.Fields(strings.Split(w.do(exitOK, "cases"), "\n")[1])[0]

	file := filepath.Join(t.TempDir(), "recon.pem")
	writeCertificate(t, file, "recon", "application")
	cert, err := tls.LoadX509KeyPair(file, file)
	if err != nil {
		t.Fatal(err)
	}
	var caller atomic.Value
	payments := httptest.NewUnstartedServer(http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
		caller.Store(r.TLS.PeerCertificates[0].Subject.CommonName)
		rw.WriteHeader(http.StatusBadRequest)
	}))
	payments.TLS = &tls.Config{Certificates: []tls.Certificate{cert}, ClientAuth: tls.RequireAnyClientCert}
	payments.StartTLS()
	defer payments.Close()
	out := w.do(exitFailure, "book", id, "--buyer", "b", "--item", "x=1", "--reason", "receipt",
		"--payments", payments.URL, "--payments-ca", file, "--payments-cert", file, "--payments-key", file)
	if caller.Load() != "recon" {
		t.Errorf("the service saw the caller %v:\n%s", caller.Load(), out)
	}
}
