package main

import (
	"crypto/ed25519"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/signing"
)

type signingKeyCmd struct {
	File string `arg:"" help:"The key's file. An existing one is not changed."`
}

// Run prints the public key.
func (c *signingKeyCmd) Run(out io.Writer) error {
	if _, err := os.Lstat(c.File); errors.Is(err, fs.ErrNotExist) {
		if err := createSigningKey(c.File); err != nil {
			return fmt.Errorf("create %s: %w", c.File, err)
		}
	}
	text, err := os.ReadFile(c.File)
	if err != nil {
		return err
	}
	keys, err := signing.ParseKeys(text)
	if err != nil {
		return fmt.Errorf("%s was not changed: %w", c.File, err)
	}
	public, err := signing.PublicKeyText(keys.Current)
	if err == nil {
		_, err = io.WriteString(out, public)
	}
	return err
}

func createSigningKey(path string) error {
	_, key, err := ed25519.GenerateKey(nil)
	if err != nil {
		return err
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return err
	}
	return writeFile(path, string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})))
}
