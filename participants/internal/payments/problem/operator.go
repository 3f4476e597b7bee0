package problem

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"strings"
	"unicode"

	"github.com/lockstep-tx/lockstep/coordinator/auth"
)

// maxOperatorBytes bounds the result of OperatorOf.
const maxOperatorBytes = 200

// OperatorOf names a request's sender for the audit trail. The guard has verified its token, or else its certificate.
func OperatorOf(r *http.Request) string {
	if id := auth.From(r.Context()); id.How == "token" {
		return bounded("token:" + id.Name)
	}
	if r.TLS == nil || len(r.TLS.PeerCertificates) == 0 {
		return "unauthenticated"
	}
	cert := r.TLS.PeerCertificates[0]
	if cert.Subject.CommonName == "" { // Such subjects are empty or shared.
		return bounded(strings.TrimSpace(auth.CertificateName(cert) + " " + cert.Subject.String()))
	}
	return bounded(cert.Subject.String())
}

// bounded returns a short, printable name. One that it changes ends in a hash, so that different callers stay different.
func bounded(name string) string {
	printable := strings.Join(strings.FieldsFunc(strings.ToValidUTF8(name, "?"), unicode.IsControl), "?")
	if printable == name && len(name) <= maxOperatorBytes {
		return name
	}
	suffix := fmt.Sprintf("#%.8x", sha256.Sum256([]byte(name)))
	return strings.ToValidUTF8(printable[:min(len(printable), maxOperatorBytes-len(suffix))], "") + suffix
}
