package payments

import (
	"crypto/ed25519"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/signing"
)

func keyFile(t *testing.T, seeds ...string) (text []byte) {
	for _, seed := range seeds {
		der, err := x509.MarshalPKCS8PrivateKey(keyOf(seed))
		must(t, err)
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})...)
	}
	return text
}

func TestAKeyFileHasOneOrTwoKeys(t *testing.T) {
	public, err := signing.PublicKeyText(keyOf("old"))
	must(t, err)
	keys, err := signing.ParseKeys(append(keyFile(t, "old"), public...))
	must(t, err)
	equal(t, "one key", keys, signing.Keys{Current: keyOf("old")})
	keys, err = signing.ParseKeys(keyFile(t, "old", "new"))
	must(t, err)
	equal(t, "two keys", keys, signing.Keys{Current: keyOf("old"), Next: keyOf("new")})
	damaged := pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: []byte("damaged")})
	for _, text := range [][]byte{keyFile(t, "a", "b", "c"), slices.Concat(keyFile(t, "a"), damaged), nil} {
		if _, err := signing.ParseKeys(text); err == nil {
			t.Errorf("accepted %s", text)
		}
	}
}

func TestAReceiverCanVerifyWithEitherKeyDuringARotation(t *testing.T) {
	f := newJoined(t)
	f.NextSigningKey = func() ed25519.PrivateKey { return keyOf("next") }
	verified := make(chan error, 2)
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil {
			t.Error(err)
		}
		for _, seed := range []string{"gateway", "next"} {
			verified <- signing.Verify([]ed25519.PublicKey{keyOf(seed).Public().(ed25519.PublicKey)}, r, body, time.Now())
			r.Header.Set(signing.HeaderSignature, r.Header.Get(signing.HeaderNextSignature))
		}
	}))
	t.Cleanup(server.Close)
	f.addMerchant("shop", fmt.Sprintf(`,"notify_url":%q`, server.URL))
	f.want(pay, card("1", 500, ""), 200, "paid")
	f.after(2 * time.Second)
	equal(t, "signatures", len(verified), 2)
	must(t, <-verified)
	must(t, <-verified)
	next, err := signing.PublicKeyText(keyOf("next"))
	must(t, err)
	f.want("GET /v1/signing-key", "", 200, fmt.Sprintf(`"next_public_key":%q`, next))
}
