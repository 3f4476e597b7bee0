// Package testca issues certificates for tests.
package testca

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// Identity is a certificate for 127.0.0.1 with its key.
type Identity struct {
	Cert, Key string // file names
	Pair      tls.Certificate
}

// New returns a CA.
func New(t *testing.T) *Identity {
	return issue(t, nil, &x509.Certificate{Subject: pkix.Name{CommonName: rand.Text()}, IsCA: true, BasicConstraintsValid: true})
}

// Issue signs a certificate with a CommonName and organizational units.
func (ca *Identity) Issue(t *testing.T, name string, units ...string) *Identity {
	return ca.Sign(t, &x509.Certificate{Subject: pkix.Name{CommonName: name, OrganizationalUnit: units}})
}

// Sign signs a template. It is valid for an hour unless NotAfter is set.
func (ca *Identity) Sign(t *testing.T, template *x509.Certificate) *Identity {
	return issue(t, ca, template)
}

// Client returns a configuration that trusts ca and presents id, unless id is nil.
func (ca *Identity) Client(id *Identity) *tls.Config {
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	config.RootCAs.AddCert(ca.Pair.Leaf)
	if id != nil {
		config.Certificates = []tls.Certificate{id.Pair}
	}
	return config
}

func issue(t *testing.T, ca *Identity, template *x509.Certificate) *Identity {
	must := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	public, private, err := ed25519.GenerateKey(rand.Reader)
	must(err)
	template.NotBefore, template.IPAddresses = time.Now().Add(-time.Hour), []net.IP{net.IPv4(127, 0, 0, 1)}
	if template.NotAfter.IsZero() {
		template.NotAfter = time.Now().Add(time.Hour)
	}
	signer := tls.Certificate{Leaf: template, PrivateKey: private}
	if ca != nil {
		signer = ca.Pair
	}
	cert, err := x509.CreateCertificate(rand.Reader, template, signer.Leaf, public, signer.PrivateKey)
	must(err)
	key, err := x509.MarshalPKCS8PrivateKey(private)
	must(err)
	dir := t.TempDir()
	id := &Identity{Cert: filepath.Join(dir, "tls.crt"), Key: filepath.Join(dir, "tls.key")}
	must(os.WriteFile(id.Cert, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert}), 0o600))
	must(os.WriteFile(id.Key, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}), 0o600))
	id.Pair, err = tls.LoadX509KeyPair(id.Cert, id.Key)
	must(err)
	return id
}
