package proc

import (
	"crypto/tls"
	"crypto/x509"
	"net"
	"path/filepath"
	"time"

	"github.com/lockstep-tx/lockstep/region/localca"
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
	ca, err := p.issue(nil, localca.Authority("ca"))
	if err != nil {
		return nil, err
	}
	p.roots.AddCert(ca.Pair.Leaf)
	for name, role := range identities {
		if _, err := p.issue(ca, localca.Loopback(name, role)); err != nil {
			return nil, err
		}
	}
	return p, nil
}

func (p *pki) issue(ca *localca.Credential, template *x509.Certificate) (*localca.Credential, error) {
	issued, err := localca.Issue(ca, template)
	if err != nil {
		return nil, err
	}
	name := template.Subject.CommonName
	p.pairs[name] = issued.Pair
	return issued, issued.Write(p.file(name+".crt"), p.file(name+".key"))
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
