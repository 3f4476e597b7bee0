package payments

import (
	"crypto"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"fmt"
	"testing"
)

// rsaKey also returns the patch that gives a merchant that key.
func rsaKey(t *testing.T, bits int) (*rsa.PrivateKey, string) {
	key, err := rsa.GenerateKey(rand.Reader, bits)
	must(t, err)
	der, err := x509.MarshalPKIXPublicKey(key.Public())
	must(t, err)
	return key, fmt.Sprintf(`{"public_keys":[%q]}`, base64.StdEncoding.EncodeToString(der))
}

func TestAMerchantSignsWithRSA(t *testing.T) {
	f := newJoined(t)
	_, weak := rsaKey(t, 1024)
	f.private("PATCH /merchants/shop", weak, 400, "1024 bits")
	key, patch := rsaKey(t, 2048)
	f.private("PATCH /merchants/shop", patch, 200, "")
	for signedAmount, status := range map[int]int{100: 200, 1: 401} {
		r := f.request("shop", pay, card("1", 100, ""))
		digest := sha256.Sum256([]byte("shop\n" + r.Header.Get("Lockstep-Timestamp") + "\nPOST\n/v1/payments\n" + card("1", signedAmount, "")))
		signature, err := key.Sign(rand.Reader, digest[:], crypto.SHA256)
		must(t, err)
		r.Header.Set("Lockstep-Signature", base64.StdEncoding.EncodeToString(signature))
		f.check("a payment", serve(f.PublicHandler(), r), status, "")
	}
}
