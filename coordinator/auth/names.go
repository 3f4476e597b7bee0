package auth

import (
	"crypto/x509"
	"fmt"
	"slices"
	"strings"
)

// This file matches callers against lists of names. The payment service grants its rights by them.

// Names lists callers. An entry is a certificate's CommonName, DNS name or URI, a token's name, or "OU=" and a unit or a token's role.
type Names []string

// Check refuses an entry that can match no caller.
func (n Names) Check() error {
	for _, name := range n {
		if strings.TrimPrefix(name, "OU=") == "" || name != strings.TrimSpace(name) || strings.HasPrefix(name, "CN=") {
			return fmt.Errorf("invalid name %q: write a CommonName without CN=, a DNS name, a URI or OU=UNIT, without surrounding spaces", name)
		}
	}
	return nil
}

// HasCertificate does not verify the certificate.
func (n Names) HasCertificate(cert *x509.Certificate) bool {
	return slices.ContainsFunc(n, func(name string) bool {
		if unit, ok := strings.CutPrefix(name, "OU="); ok {
			return slices.Contains(cert.Subject.OrganizationalUnit, unit)
		}
		return hasName(cert, name)
	})
}

// HasToken takes the identity of a token.
func (n Names) HasToken(id Identity) bool {
	return slices.ContainsFunc(n, func(name string) bool {
		if role, ok := strings.CutPrefix(name, "OU="); ok {
			return role == id.Role.String()
		}
		return name == id.Name
	})
}

// CertificateName returns the name under which audits list a certificate. It is never empty.
func CertificateName(cert *x509.Certificate) string {
	if name := nameOf(cert); name != "" {
		return name
	}
	return fmt.Sprintf("serial:%x", cert.SerialNumber)
}
