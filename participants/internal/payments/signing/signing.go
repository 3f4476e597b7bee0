// Package signing signs and verifies HTTP requests. Merchants sign their calls with Ed25519 or RSA, and the gateway its
// notifications with Ed25519.
//
// Only public keys are shared, so the replicated settings contain no secret.
package signing

import (
	"bytes"
	"context"
	"crypto"
	"crypto/ed25519"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"
)

// The headers of a signed request.
const (
	HeaderMerchant  = "Lockstep-Merchant"
	HeaderTimestamp = "Lockstep-Timestamp"
	HeaderSignature = "Lockstep-Signature"
	// HeaderNextSignature is by Keys.Next. It is a header of its own, because receivers expect one signature in the other.
	HeaderNextSignature = "Lockstep-Signature-Next"
)

// maxSkew limits how long a captured request can be repeated. A repeat moves no money: every operation is idempotent.
const maxSkew = 5 * time.Minute

// The upper bound limits the work that an unauthenticated request causes.
const minRSABits, maxRSABits = 2048, 4096

func message(r *http.Request, body []byte) []byte {
	return fmt.Appendf(nil, "%s\n%s\n%s\n%s\n%s", r.Header.Get(HeaderMerchant), r.Header.Get(HeaderTimestamp), r.Method, r.URL.RequestURI(), body)
}

// NewRequest returns a signed request with a JSON body.
func NewRequest(ctx context.Context, key ed25519.PrivateKey, merchant, method, url string, body []byte) (*http.Request, error) {
	r, err := http.NewRequestWithContext(ctx, method, url, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	r.Header.Set("Content-Type", "application/json")
	r.Header.Set(HeaderMerchant, merchant)
	r.Header.Set(HeaderTimestamp, strconv.FormatInt(time.Now().Unix(), 10))
	r.Header.Set(HeaderSignature, sign(key, r, body))
	return r, nil
}

func sign(key ed25519.PrivateKey, r *http.Request, body []byte) string {
	return base64.StdEncoding.EncodeToString(ed25519.Sign(key, message(r, body)))
}

// Verify accepts a recent request that one of the keys has signed.
func Verify[K crypto.PublicKey](keys []K, r *http.Request, body []byte, now time.Time) error {
	seconds, err := strconv.ParseInt(r.Header.Get(HeaderTimestamp), 10, 64)
	if err != nil || now.Sub(time.Unix(seconds, 0)).Abs() > maxSkew {
		return fmt.Errorf("%s must be Unix seconds within %v of %d", HeaderTimestamp, maxSkew, now.Unix())
	}
	signature, err := base64.StdEncoding.DecodeString(r.Header.Get(HeaderSignature))
	if err != nil || len(signature) != ed25519.SignatureSize && len(signature) < minRSABits/8 {
		return fmt.Errorf("%s must be an Ed25519 signature in standard base64, or an RSA one", HeaderSignature)
	}
	signed := message(r, body)
	if !slices.ContainsFunc(keys, func(key K) bool { return hasSigned(key, signed, signature) }) {
		return errors.New("the merchant is unknown, or none of its keys signed the merchant, timestamp, method, path and body, joined by line feeds")
	}
	return nil
}

// hasSigned takes the algorithm from the stored key, never from the request.
func hasSigned(key crypto.PublicKey, text, signature []byte) bool {
	switch key := key.(type) {
	case ed25519.PublicKey:
		return ed25519.Verify(key, text, signature)
	case *rsa.PublicKey:
		digest := sha256.Sum256(text)
		return rsa.VerifyPKCS1v15(key, crypto.SHA256, digest[:], signature) == nil
	}
	return false
}

// ParsePrivateKey reads a PKCS #8 key in PEM.
func ParsePrivateKey(text []byte) (ed25519.PrivateKey, error) {
	if block, _ := pem.Decode(bytes.TrimPrefix(text, []byte("\ufeff"))); block != nil {
		parsed, err := x509.ParsePKCS8PrivateKey(block.Bytes)
		if key, ok := parsed.(ed25519.PrivateKey); ok && err == nil {
			return key, nil
		}
	}
	return nil, errors.New("it is not an unencrypted Ed25519 private key in PEM; create one with openssl genpkey -algorithm ed25519")
}

// Keys are the service's own keys. Next is nil except during a rotation.
type Keys struct{ Current, Next ed25519.PrivateKey }

// ParseKeys is ParsePrivateKey for a file that may have a second key. It ignores later blocks that are not private keys.
func ParseKeys(text []byte) (keys Keys, err error) {
	text = bytes.TrimPrefix(text, []byte("\ufeff"))
	if keys.Current, err = ParsePrivateKey(text); err != nil {
		return Keys{}, err
	}
	_, rest := pem.Decode(text)
	for block, rest := pem.Decode(rest); block != nil; block, rest = pem.Decode(rest) {
		if !strings.HasSuffix(block.Type, "PRIVATE KEY") {
			continue
		}
		if keys.Next != nil {
			return Keys{}, errors.New("it has more than two keys; keep only the current and the next one")
		}
		if keys.Next, err = ParsePrivateKey(pem.EncodeToMemory(block)); err != nil {
			return Keys{}, fmt.Errorf("the second key: %w", err)
		}
	}
	return keys, nil
}

// ParsePublicKey reads an Ed25519 or RSA public key in PEM, or only the base64 text of that PEM.
func ParsePublicKey(text string) (crypto.PublicKey, error) {
	der, err := base64.StdEncoding.DecodeString(strings.TrimSpace(text))
	if block, _ := pem.Decode([]byte(text)); block != nil {
		der, err = block.Bytes, nil
	}
	var parsed any
	if err == nil {
		if parsed, err = x509.ParsePKIXPublicKey(der); err != nil {
			parsed, err = x509.ParsePKCS1PublicKey(der)
		}
	}
	rsaKey, isRSA := parsed.(*rsa.PublicKey)
	switch _, isEd25519 := parsed.(ed25519.PublicKey); {
	case err != nil, !isEd25519 && !isRSA:
		return nil, errors.New("it is not an Ed25519 public key or an RSA one; use the output of openssl pkey -pubout")
	case isRSA && (rsaKey.N.BitLen() < minRSABits || rsaKey.N.BitLen() > maxRSABits):
		return nil, fmt.Errorf("the RSA key has %d bits; it must have %d to %d", rsaKey.N.BitLen(), minRSABits, maxRSABits)
	}
	return parsed, nil
}

// PublicKeyText returns the public half of a key in PEM.
func PublicKeyText(key ed25519.PrivateKey) (string, error) {
	der, err := x509.MarshalPKIXPublicKey(key.Public())
	return string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der})), err
}
