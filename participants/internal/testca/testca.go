// Package testca issues certificates for tests.
package testca

import (
	"cmp"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"net"
	"path/filepath"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/region/localca"
)

// Identity is a certificate for 127.0.0.1 with its key.
type Identity struct {
	Cert, Key string // file names
	*localca.Credential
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
	return issue(t, ca.Credential, template)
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

func issue(t *testing.T, ca *localca.Credential, template *x509.Certificate) *Identity {
	template.NotAfter, template.IPAddresses = cmp.Or(template.NotAfter, time.Now().Add(time.Hour)), []net.IP{{127, 0, 0, 1}}
	issued, err := localca.Issue(ca, template)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	id := &Identity{Cert: filepath.Join(dir, "tls.crt"), Key: filepath.Join(dir, "tls.key"), Credential: issued}
	if err := id.Write(id.Cert, id.Key); err != nil {
		t.Fatal(err)
	}
	return id
}
