package doctor

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/auth"
	"github.com/lockstep-tx/lockstep/coordinator/config"
)

func (r *report) security(c *config.Config) {
	if c.Insecure {
		r.expect(false, Warn, "authentication", "--insecure lets every caller decide transactions", "Use --tls-cert with --tls-client-ca or --tokens.")
	}
	if c.Tokens != "" {
		_, err := auth.New(auth.Config{TokensFile: c.Tokens, Log: discard})
		r.require(err, "tokens", c.Tokens, "Correct the file; lockstep token new prints valid lines.")
	}
	r.certificates("tls-cert", c.TlsCert, c.TlsKey, "tls-client-ca", c.TlsClientCa)
	r.certificates("etcd-cert", c.EtcdCert, c.EtcdKey, "etcd-ca", c.EtcdCa)
	r.certificates("branch-cert", c.BranchCert, c.BranchKey, "branch-ca", c.BranchCa)
	if c.TlsClientCa != "" {
		name, err := peerName(c)
		r.require(err, "peer name", name, "Issue --tls-cert from a CA in --tls-client-ca, for both server and client authentication, with a name that all coordinators share.")
	}
}

// peerName returns the coordinator's name, if a coordinator with the same configuration would accept its certificate.
func peerName(c *config.Config) (string, error) {
	own, err := auth.LoadCertificates(c.TlsCert, c.TlsKey, c.TlsClientCa, discard)
	if err != nil {
		return "", err
	}
	if err := own.SetPeerName(c.TlsPeerName); err != nil || c.Embedded && c.RegionsFile == "" { // It has no peers.
		return own.Name(), err
	}
	roots, rootsErr := auth.LoadPool(c.TlsClientCa)
	intermediates, poolErr := auth.LoadPool(c.TlsCert)
	chain, chainErr := readCertificates(c.TlsCert)
	if err := errors.Join(rootsErr, poolErr, chainErr); err != nil {
		return "", err
	}
	for _, usage := range []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth} {
		if _, err := chain[0].Verify(x509.VerifyOptions{Roots: roots, Intermediates: intermediates, KeyUsages: []x509.ExtKeyUsage{usage}}); err != nil {
			return "", err
		}
	}
	return own.Name(), nil
}

// certificates checks a key pair and a CA bundle, each of which is optional.
func (r *report) certificates(certCheck, cert, key, caCheck, ca string) {
	if cert != "" {
		if pair, err := tls.LoadX509KeyPair(cert, key); err != nil {
			r.require(err, certCheck, "", "Use a PEM certificate and its matching key.")
		} else {
			r.validity(certCheck, pair.Leaf)
		}
	}
	if ca != "" {
		if bundle, err := readCertificates(ca); err != nil {
			r.require(err, caCheck, "", "Use a PEM file of CA certificates.")
		} else { // A bundle may still list a CA that has been replaced.
			r.validity(caCheck, slices.MaxFunc(bundle, func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) }))
		}
	}
}

// validity warns in the last 14 days of a certificate's lifetime, or in the last quarter if that is shorter.
func (r *report) validity(check string, cert *x509.Certificate) {
	left, level := time.Until(cert.NotAfter), Warn
	if left <= 0 || time.Now().Before(cert.NotBefore) {
		level = Fail
	}
	r.expect(level == Warn && left > min(14*24*time.Hour, cert.NotAfter.Sub(cert.NotBefore)/4), level, check,
		fmt.Sprintf("valid from %s until %s", cert.NotBefore.Format(time.RFC3339), cert.NotAfter.Format(time.RFC3339)), "Renew the certificate, or correct this machine's clock.")
}

func readCertificates(file string) ([]*x509.Certificate, error) {
	raw, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	var all []*x509.Certificate
	problem := errors.New("no PEM certificate")
	for block, rest := pem.Decode(raw); block != nil; block, rest = pem.Decode(rest) {
		if cert, err := x509.ParseCertificate(block.Bytes); err == nil {
			all = append(all, cert)
		} else { // Like crypto/x509's pools, skip keys and unreadable entries.
			problem = err
		}
	}
	if len(all) == 0 {
		return nil, fmt.Errorf("%s: %w", file, problem)
	}
	return all, nil
}
