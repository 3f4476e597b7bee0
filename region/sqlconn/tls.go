//go:build !lockstep_no_mysql

package sqlconn

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/url"
	"os"
)

// mysqlTLS applies libpq's TLS options to a MySQL connection.
func mysqlTLS(q url.Values, host string) (cfg *tls.Config, allowPlaintext bool, err error) {
	mode := q.Get("sslmode")
	if mode == "" {
		mode = "prefer"
		if q.Get("socket") != "" {
			mode = "disable"
		}
		if q.Get("sslrootcert") != "" {
			mode = "verify-full"
		}
	}
	cfg = &tls.Config{MinVersion: tls.VersionTLS12, ServerName: host}
	if file := q.Get("sslrootcert"); file != "" {
		pem, err := os.ReadFile(file)
		if err != nil {
			return nil, false, fmt.Errorf("sslrootcert: %w", err)
		}
		cfg.RootCAs = x509.NewCertPool()
		if !cfg.RootCAs.AppendCertsFromPEM(pem) {
			return nil, false, fmt.Errorf("sslrootcert: %s holds no PEM certificate", file)
		}
	}
	cert, key := q.Get("sslcert"), q.Get("sslkey")
	if (cert == "") != (key == "") {
		return nil, false, errors.New("sslcert and sslkey go together")
	}
	if cert != "" {
		pair, err := tls.LoadX509KeyPair(cert, key)
		if err != nil {
			return nil, false, fmt.Errorf("sslcert and sslkey: %w", err)
		}
		cfg.Certificates = []tls.Certificate{pair}
	}
	switch mode {
	case "disable":
		return nil, false, nil
	case "prefer":
		cfg.InsecureSkipVerify = true
		return cfg, true, nil
	case "require":
		cfg.InsecureSkipVerify = true
		return cfg, false, nil
	case "verify-ca":
		roots := cfg.RootCAs
		cfg.InsecureSkipVerify = true // the chain is verified here, the name is not
		cfg.VerifyConnection = func(cs tls.ConnectionState) error {
			opts := x509.VerifyOptions{Roots: roots, Intermediates: x509.NewCertPool()}
			for _, c := range cs.PeerCertificates[1:] {
				opts.Intermediates.AddCert(c)
			}
			_, err := cs.PeerCertificates[0].Verify(opts)
			return err
		}
		return cfg, false, nil
	case "verify-full":
		return cfg, false, nil
	}
	return nil, false, fmt.Errorf("sslmode=%q is none of disable, prefer, require, verify-ca, verify-full", mode)
}
