package telemetry

import (
	"crypto/x509"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/region/localca"
)

func TestAChainExpiresFirstAndABundleLast(t *testing.T) {
	var text []byte
	for _, expiry := range []int64{2000, 1000, 3000, 2500} {
		issued, err := localca.Issue(nil, &x509.Certificate{NotAfter: time.Unix(expiry, 0)})
		if err != nil {
			t.Fatal(err)
		}
		text = append(text, issued.CertPEM...)
	}
	file := filepath.Join(t.TempDir(), "pem")
	if got, err := fileExpiry(file, false); got != 0 || err == nil {
		t.Errorf("a missing file gives %d, %v", got, err)
	}
	if err := os.WriteFile(file, text, 0o600); err != nil {
		t.Fatal(err)
	}
	for bundle, want := range map[bool]int64{false: 1000, true: 3000} {
		if got, err := fileExpiry(file, bundle); got != want || err != nil {
			t.Errorf("bundle %v: got %d, %v; want %d", bundle, got, err, want)
		}
	}
}
