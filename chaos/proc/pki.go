package proc

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"net"
	"os"
	"path/filepath"
	"time"
)

// identities are the certificates of a production deployment, by name, with their roles.
var identities = map[string]string{"lockstep": "operator", "etcd": "operator", "wallet": "application", "payments": "operator", "server": "viewer", "suite": "admin"}

// pki is a directory with ca.crt, and NAME.crt and NAME.key for each identity. Every certificate is valid for 127.0.0.1.
type pki struct {
	dir   string
	roots *x509.CertPool
	pairs map[string]tls.Certificate
}

func (p *pki) file(name string) string { return filepath.Join(p.dir, name) }

func newPKI(dir string) (*pki, error) {
	p := &pki{dir: dir, roots: x509.NewCertPool(), pairs: map[string]tls.Certificate{}}
	ca, err := p.issue("ca", nil, &x509.Certificate{IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign})
	if err != nil {
		return nil, err
	}
	p.roots.AddCert(ca.Leaf)
	for name, role := range identities {
		p.pairs[name], err = p.issue(name, &ca, &x509.Certificate{
			Subject: pkix.Name{OrganizationalUnit: []string{role}}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
			KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
		})
		if err != nil {
			return nil, err
		}
	}
	return p, nil
}

// issue signs a certificate with ca, or with its own key if ca is nil.
func (p *pki) issue(name string, ca *tls.Certificate, template *x509.Certificate) (none tls.Certificate, _ error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return none, err
	}
	if ca == nil {
		ca = &tls.Certificate{Leaf: template, PrivateKey: key}
	}
	template.Subject.CommonName, template.NotBefore, template.NotAfter = name, time.Now().Add(-time.Hour), time.Now().AddDate(0, 0, 7)
	certificate, certErr := x509.CreateCertificate(rand.Reader, template, ca.Leaf, key.Public(), ca.PrivateKey)
	private, keyErr := x509.MarshalPKCS8PrivateKey(key)
	certPEM, keyPEM := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate}), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private})
	if err := errors.Join(certErr, keyErr, os.WriteFile(p.file(name+".crt"), certPEM, 0o600), os.WriteFile(p.file(name+".key"), keyPEM, 0o600)); err != nil {
		return none, err
	}
	return tls.X509KeyPair(certPEM, keyPEM)
}

// config presents an identity, as a client or as a server.
func (p *pki) config(name string, protocols ...string) *tls.Config {
	return &tls.Config{MinVersion: tls.VersionTLS12, ServerName: "127.0.0.1", Certificates: []tls.Certificate{p.pairs[name]}, RootCAs: p.roots, ClientCAs: p.roots, NextProtos: protocols}
}

// dial returns a netproxy.Route's Dial that connects with an identity.
func (p *pki) dial(name string, protocols ...string) func(string, time.Duration) (net.Conn, error) {
	return func(address string, limit time.Duration) (net.Conn, error) {
		return tls.DialWithDialer(&net.Dialer{Timeout: limit}, "tcp", address, p.config(name, protocols...))
	}
}

// flags returns PREFIX-cert and PREFIX-key for an identity, and the flag ca for the CA.
func (p *pki) flags(prefix, ca, name string) []string {
	return []string{prefix + "-cert", p.file(name + ".crt"), prefix + "-key", p.file(name + ".key"), ca, p.file("ca.crt")}
}
