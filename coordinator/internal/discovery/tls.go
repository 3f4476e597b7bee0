package discovery

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"slices"
	"strings"
)

// parseRegistryTLS reads the options tls=true and ca=FILE.
func (t *Target) parseRegistryTLS(address string) error {
	_, rawQuery, _ := strings.Cut(address, "?")
	query, err := url.ParseQuery(rawQuery)
	if err != nil || !slices.Contains([]string{"", "true", "false"}, query.Get("tls")) {
		return errors.New("the option tls must be true or false")
	}
	t.registryCA = query.Get("ca")
	t.registryTLS = query.Get("tls") == "true" || t.registryCA != ""
	_, err = t.registryRoots()
	return err
}

// registryRoots returns nil for the system's CAs.
func (t Target) registryRoots() (*x509.CertPool, error) {
	if t.registryCA == "" {
		return nil, nil
	}
	certificates, err := os.ReadFile(t.registryCA)
	if err != nil {
		return nil, fmt.Errorf("the registry's CA: %w", err)
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(certificates) {
		return nil, fmt.Errorf("the registry's CA: %s has no certificate", t.registryCA)
	}
	return roots, nil
}

// dialTLS connects to the operator's registry.
func (t Target) dialTLS(ctx context.Context, address string) (net.Conn, error) {
	roots, err := t.registryRoots()
	if err != nil {
		return nil, err
	}
	config := &tls.Config{RootCAs: roots}
	if t.Kind == Etcd {
		config.NextProtos = []string{"h2"}
	}
	return (&tls.Dialer{Config: config}).DialContext(ctx, "tcp", address)
}
