package keyfiles

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"
)

// Pair reads a certificate and its key.
func Pair(certFile, keyFile string, log *slog.Logger) (*Value[*tls.Certificate], error) {
	return watch(log, func(contents [][]byte) (*tls.Certificate, error) {
		pair, err := tls.X509KeyPair(contents[0], contents[1])
		return &pair, err
	}, certFile, keyFile)
}

// Authorities is one version of a CA bundle.
type Authorities struct {
	pool     *x509.CertPool
	verified sync.Map // from a client certificate to the expiry of its chain
}

// CA reads a bundle of CA certificates. A damaged certificate is an error, so a truncated file drops no CA silently.
func CA(file string, log *slog.Logger) (*Value[*Authorities], error) {
	return watch(log, func(contents [][]byte) (*Authorities, error) {
		a, count := &Authorities{pool: x509.NewCertPool()}, 0
		for block, rest := pem.Decode(contents[0]); block != nil; block, rest = pem.Decode(rest) {
			if block.Type != "CERTIFICATE" {
				continue
			}
			cert, err := x509.ParseCertificate(block.Bytes)
			if err != nil {
				return nil, err
			}
			a.pool.AddCert(cert)
			count++
		}
		if count == 0 || count != bytes.Count(contents[0], []byte("-----BEGIN CERTIFICATE-----")) {
			return nil, errors.New("the file has no PEM certificate, or a damaged one")
		}
		return a, nil
	}, file)
}

// VerifyClient verifies a client's non-empty chain. It caches successes, so it can run on every request.
func (a *Authorities) VerifyClient(chain []*x509.Certificate, now time.Time) error {
	key := string(chain[0].Raw)
	if expiry, ok := a.verified.Load(key); ok && now.Before(expiry.(time.Time)) {
		return nil
	}
	options := x509.VerifyOptions{Roots: a.pool, Intermediates: x509.NewCertPool(), CurrentTime: now, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}
	for _, cert := range chain[1:] {
		options.Intermediates.AddCert(cert)
	}
	chains, err := chain[0].Verify(options)
	if err != nil {
		return err
	}
	for old, expiry := range a.verified.Range {
		if now.After(expiry.(time.Time)) {
			a.verified.Delete(old)
		}
	}
	a.verified.Store(key, slices.MinFunc(chains[0], func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) }).NotAfter)
	return nil
}

// Client returns a function that gives the current client configuration. An empty caFile selects the system's CAs,
// and an empty certFile no certificate.
func Client(caFile, certFile, keyFile string, log *slog.Logger) (current func() *tls.Config, err error) {
	base := &tls.Config{MinVersion: tls.VersionTLS12}
	if certFile != "" {
		pair, err := Pair(certFile, keyFile, log)
		if err != nil {
			return nil, err
		}
		base.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return pair.Get(), nil }
	}
	if caFile == "" {
		return base.Clone, nil
	}
	ca, err := CA(caFile, log)
	if err != nil {
		return nil, err
	}
	return func() *tls.Config {
		config := base.Clone()
		config.RootCAs = ca.Get().pool
		return config
	}, nil
}
