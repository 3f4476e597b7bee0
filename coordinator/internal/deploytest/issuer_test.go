//go:build infra

package deploytest

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"net"
	"net/http"
	"testing"
	"time"
)

// certificate is the spec of a cert-manager Certificate.
type certificate struct {
	SecretName string   `yaml:"secretName"`
	CommonName string   `yaml:"commonName"`
	DNSNames   []string `yaml:"dnsNames"`
	Subject    struct {
		Units []string `yaml:"organizationalUnits"`
	}
	Usages []string
}

// issuer stands in for cert-manager.
type issuer struct {
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
}

func newIssuer(t *testing.T) issuer {
	return issuer{}.sign(t, &x509.Certificate{Subject: pkix.Name{CommonName: "CA"}, IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign})
}

func (ca issuer) sign(t *testing.T, template *x509.Certificate) issuer {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	must(t, err)
	if template.NotAfter = time.Now().AddDate(0, 3, 0); ca.cert == nil {
		ca = issuer{template, key}
	}
	der, err := x509.CreateCertificate(rand.Reader, template, ca.cert, key.Public(), ca.key)
	must(t, err)
	cert, err := x509.ParseCertificate(der)
	must(t, err)
	return issuer{cert, key}
}

// issue returns the files of a certificate's Secret. It adds 127.0.0.1, from which all loopback connections come.
func (ca issuer) issue(t *testing.T, c certificate) map[string]string {
	template := &x509.Certificate{Subject: pkix.Name{CommonName: c.CommonName, OrganizationalUnit: c.Subject.Units}, DNSNames: c.DNSNames, IPAddresses: []net.IP{{127, 0, 0, 1}}}
	for _, name := range c.Usages {
		if usage, ok := map[string]x509.ExtKeyUsage{"client auth": x509.ExtKeyUsageClientAuth, "server auth": x509.ExtKeyUsageServerAuth}[name]; ok {
			template.ExtKeyUsage = append(template.ExtKeyUsage, usage)
		}
	}
	leaf := ca.sign(t, template)
	key, err := x509.MarshalECPrivateKey(leaf.key)
	must(t, err)
	text := func(kind string, der []byte) string {
		return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
	}
	return map[string]string{"ca.crt": text("CERTIFICATE", ca.cert.Raw), "tls.crt": text("CERTIFICATE", leaf.cert.Raw), "tls.key": text("EC PRIVATE KEY", key)}
}

// client trusts the CA, and presents the certificate in secret if there is one.
func (ca issuer) client(t *testing.T, serverName string, secret map[string]string) *http.Client {
	config := &tls.Config{ServerName: serverName, RootCAs: x509.NewCertPool()}
	config.RootCAs.AddCert(ca.cert)
	if secret != nil {
		pair, err := tls.X509KeyPair([]byte(secret["tls.crt"]), []byte(secret["tls.key"]))
		must(t, err)
		config.Certificates = []tls.Certificate{pair}
	}
	return &http.Client{Transport: &http.Transport{TLSClientConfig: config, DisableKeepAlives: true}}
}
