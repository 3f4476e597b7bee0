package channels

import (
	"crypto/rsa"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"strings"
)

const keyBitsMin = 2048

// text reads a file setting without a byte order mark and surrounding white space.
func (a account) text(key string) (string, error) {
	data, err := readFile(a.path(key))
	if err != nil {
		return "", fmt.Errorf("%s: %w", key, err)
	}
	text := strings.TrimSpace(strings.TrimPrefix(string(data), "\ufeff"))
	if text == "" {
		return "", fmt.Errorf("%s: %s is empty", key, a.path(key))
	}
	return text, nil
}

// der reads PEM, or the bare base64 that Alipay's key tool writes.
func (a account) der(key string) ([]byte, error) {
	text, err := a.text(key)
	if err != nil {
		return nil, err
	}
	if block, _ := pem.Decode([]byte(text)); block != nil {
		return block.Bytes, nil
	}
	der, err := base64.StdEncoding.DecodeString(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %s is neither PEM nor base64", key, a.path(key))
	}
	return der, nil
}

// keys reads the merchant's private key and the channel's public key.
func (a account) keys() (*rsa.PrivateKey, *rsa.PublicKey, error) {
	der, err := a.der("private_key_file")
	if err != nil {
		return nil, nil, err
	}
	private := parsePrivate(der)
	if private == nil || private.N.BitLen() < keyBitsMin {
		return nil, nil, fmt.Errorf("private_key_file: %s is not an unencrypted RSA private key of at least %d bits", a.path("private_key_file"), keyBitsMin)
	}
	public, err := a.publicKey("public_key_file", private)
	return private, public, err
}

// publicKey reads one of the channel's keys.
func (a account) publicKey(setting string, own *rsa.PrivateKey) (*rsa.PublicKey, error) {
	der, err := a.der(setting)
	if err != nil {
		return nil, err
	}
	public := parsePublic(der)
	if public == nil || public.N.BitLen() < keyBitsMin {
		return nil, fmt.Errorf("%s: %s is not an RSA public key or certificate of at least %d bits", setting, a.path(setting), keyBitsMin)
	}
	if public.Equal(&own.PublicKey) {
		return nil, fmt.Errorf("%s holds the merchant's own public key; use the channel's public key", setting)
	}
	return public, nil
}

// secondKey returns nil if the account has only one key of the channel.
func (a account) secondKey(own *rsa.PrivateKey) (*rsa.PublicKey, error) {
	switch file, id := a.settings["second_public_key_file"], a.settings["second_public_key_id"]; {
	case file == "" && id == "":
		return nil, nil
	case file == "" || id == "":
		return nil, errors.New("second_public_key_file and second_public_key_id require each other")
	case id == a.settings["public_key_id"]:
		return nil, errors.New("second_public_key_id must differ from public_key_id")
	}
	if err := a.checkIDs(64, "second_public_key_id"); err != nil {
		return nil, err
	}
	return a.publicKey("second_public_key_file", own)
}

// parsePrivate returns nil unless der is an RSA key in PKCS #8 or PKCS #1 form.
func parsePrivate(der []byte) *rsa.PrivateKey {
	if key, err := x509.ParsePKCS8PrivateKey(der); err == nil {
		private, _ := key.(*rsa.PrivateKey)
		return private
	}
	if key, err := x509.ParsePKCS1PrivateKey(der); err == nil {
		return key
	}
	return nil
}

// parsePublic returns nil unless der is an RSA public key or a certificate with one.
func parsePublic(der []byte) *rsa.PublicKey {
	var key any
	if parsed, err := x509.ParsePKIXPublicKey(der); err == nil {
		key = parsed
	} else if certificate, err := x509.ParseCertificate(der); err == nil {
		key = certificate.PublicKey
	}
	public, _ := key.(*rsa.PublicKey)
	return public
}
