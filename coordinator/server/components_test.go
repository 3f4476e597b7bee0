package server

import (
	"encoding/pem"
	"math"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"

	"github.com/lockstep-tx/lockstep/region/topology"
)

func TestAnArbiterMembersCertificateExpiryIsRead(t *testing.T) {
	member := httptest.NewTLSServer(http.NotFoundHandler())
	defer member.Close()
	ca := filepath.Join(t.TempDir(), "ca.crt")
	if err := os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: member.Certificate().Raw}), 0o600); err != nil {
		t.Fatal(err)
	}
	for file, want := range map[string]float64{ca: float64(member.Certificate().NotAfter.Unix()), "": math.Inf(1)} {
		s := &Server{regions: &regions{file: &topology.File{ArbiterCa: file}}}
		if got, err := s.memberCertificateExpiry(member.Listener.Addr().String(), probeTimeout); got != want || err != nil {
			t.Errorf("with the CA %q: %v, %v; want %v", file, got, err, want)
		}
	}
}
