// Package localca issues certificates for evaluations and tests on one machine.
package localca

import (
	"cmp"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"os"
	"time"
)

// Credential is a certificate with its key.
type Credential struct {
	Pair            tls.Certificate
	CertPEM, KeyPEM []byte
}

// Authority returns the template of a CA.
func Authority(name string, units ...string) *x509.Certificate {
	return &x509.Certificate{Subject: pkix.Name{CommonName: name, OrganizationalUnit: units}, BasicConstraintsValid: true, IsCA: true, KeyUsage: x509.KeyUsageCertSign}
}

// Loopback returns the template of a client or server at 127.0.0.1.
func Loopback(name string, units ...string) *x509.Certificate {
	return &x509.Certificate{
		Subject: pkix.Name{CommonName: name, OrganizationalUnit: units}, BasicConstraintsValid: true, IPAddresses: []net.IP{{127, 0, 0, 1}},
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
}

// Issue certifies a new key. The certificate is self-signed if ca is nil, and valid for a year unless the template has NotAfter.
func Issue(ca *Credential, template *x509.Certificate) (*Credential, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("generate the key of %s: %w", template.Subject, err)
	}
	leaf := *template
	leaf.PublicKey, leaf.SignatureAlgorithm = key.Public(), x509.ECDSAWithSHA256
	leaf.NotBefore, leaf.NotAfter = cmp.Or(leaf.NotBefore, time.Now().Add(-time.Hour)), cmp.Or(leaf.NotAfter, time.Now().AddDate(1, 0, 0))
	signer := tls.Certificate{Leaf: &leaf, PrivateKey: key}
	if ca != nil {
		signer = ca.Pair
	}
	signed, signErr := x509.CreateCertificate(rand.Reader, &leaf, signer.Leaf, key.Public(), signer.PrivateKey)
	private, keyErr := x509.MarshalPKCS8PrivateKey(key)
	if err := errors.Join(signErr, keyErr); err != nil {
		return nil, fmt.Errorf("issue the certificate of %s: %w", template.Subject, err)
	}
	c := &Credential{CertPEM: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: signed}), KeyPEM: pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private})}
	c.Pair, err = tls.X509KeyPair(c.CertPEM, c.KeyPEM)
	return c, err
}

// Write stores the credential in two files that only their owner can read.
func (c *Credential) Write(certFile, keyFile string) error {
	return errors.Join(os.WriteFile(certFile, c.CertPEM, 0o600), os.WriteFile(keyFile, c.KeyPEM, 0o600))
}
