//go:build infra

package deploytest

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/region/localca"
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
type issuer struct{ *localca.Credential }

func newIssuer(t *testing.T) issuer {
	ca, err := localca.Issue(nil, localca.Authority("CA"))
	must(t, err)
	return issuer{ca}
}

// issue returns the files of a certificate's Secret. It adds 127.0.0.1, from which all loopback connections come.
func (ca issuer) issue(t *testing.T, c certificate) map[string]string {
	template := &x509.Certificate{Subject: pkix.Name{CommonName: c.CommonName, OrganizationalUnit: c.Subject.Units}, DNSNames: c.DNSNames, IPAddresses: []net.IP{{127, 0, 0, 1}}}
	for _, name := range c.Usages {
		if usage, ok := map[string]x509.ExtKeyUsage{"client auth": x509.ExtKeyUsageClientAuth, "server auth": x509.ExtKeyUsageServerAuth}[name]; ok {
			template.ExtKeyUsage = append(template.ExtKeyUsage, usage)
		}
	}
	template.NotAfter = time.Now().AddDate(0, 3, 0)
	leaf, err := localca.Issue(ca.Credential, template)
	must(t, err)
	return map[string]string{"ca.crt": string(ca.CertPEM), "tls.crt": string(leaf.CertPEM), "tls.key": string(leaf.KeyPEM)}
}

// client trusts the CA, and presents the certificate in secret if there is one.
func (ca issuer) client(t *testing.T, serverName string, secret map[string]string) *http.Client {
	config := &tls.Config{ServerName: serverName, RootCAs: x509.NewCertPool()}
	config.RootCAs.AddCert(ca.Pair.Leaf)
	if secret != nil {
		pair, err := tls.X509KeyPair([]byte(secret["tls.crt"]), []byte(secret["tls.key"]))
		must(t, err)
		config.Certificates = []tls.Certificate{pair}
	}
	return &http.Client{Transport: &http.Transport{TLSClientConfig: config, DisableKeepAlives: true}}
}
