package telemetry

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestAChainExpiresFirstAndABundleLast(t *testing.T) {
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	var text []byte
	for _, expiry := range []int64{2000, 1000, 3000, 2500} {
		template := &x509.Certificate{NotAfter: time.Unix(expiry, 0)}
		der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
		if err != nil {
			t.Fatal(err)
		}
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})...)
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
