package simulator

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"embed"
	"encoding/pem"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/lockstep-tx/lockstep/participants/internal/channel"
	"github.com/lockstep-tx/lockstep/region/atomicfile"
)

// mappings has each statement's layout. Tests check that the mappings in deploy/example read the statements too.
//
//go:embed mappings
var mappings embed.FS

type keyPair struct{ merchant, platform *rsa.PrivateKey }

// processKeys generates the RSA keys once, because that is slow. All accounts share them.
var processKeys = sync.OnceValues(func() (keyPair, error) {
	merchant, merchantErr := rsa.GenerateKey(rand.Reader, 2048)
	platform, platformErr := rsa.GenerateKey(rand.Reader, 2048)
	return keyPair{merchant, platform}, errors.Join(merchantErr, platformErr)
})

func (a *account) keyFile(suffix string) string { return filepath.Join(a.dir, "keys", a.name+suffix) }

func (a *account) writeKeys() error {
	private, privateErr := x509.MarshalPKCS8PrivateKey(a.keys.merchant)
	public, publicErr := x509.MarshalPKIXPublicKey(&a.keys.platform.PublicKey)
	if err := errors.Join(privateErr, publicErr, os.MkdirAll(filepath.Join(a.dir, "keys"), 0o700)); err != nil {
		return err
	}
	files := map[string][]byte{}
	if a.kind != channel.Alipay {
		files[".secret"] = []byte(a.secret + "\n")
	}
	if a.kind != channel.Card {
		files[".merchant.pem"] = pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private})
		files[".channel.pem"] = pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: public})
	}
	for suffix, data := range files {
		if err := os.WriteFile(a.keyFile(suffix), data, 0o600); err != nil {
			return err
		}
	}
	return nil
}

// WriteChannels writes a file for channels.Load. Callbacks go to serviceURL + "/channels/NAME/callback", which must be on loopback.
func (s *Simulator) WriteChannels(path, serviceURL string) error {
	if err := checkNotifyURL(serviceURL); err != nil {
		return err
	}
	var out strings.Builder
	out.WriteString("# Simulated channel accounts. The addresses and keys are valid until the simulator stops.\nchannels:\n")
	for _, name := range slices.Sorted(maps.Keys(s.accounts)) {
		fmt.Fprintf(&out, "  - name: %q\n", name)
		for pair := range slices.Chunk(s.accounts[name].settings(serviceURL), 2) {
			fmt.Fprintf(&out, "    %s: %q\n", pair[0], pair[1])
		}
	}
	return atomicfile.WritePrivate(path, out.String())
}

// settings returns alternating keys and values.
func (a *account) settings(serviceURL string) []string {
	if a.kind == channel.Card {
		return []string{
			"protocol", "iso8583", "address", a.cardAddress, "merchant_id", a.merchantID, "terminal_id", terminalID,
			"statement_url", a.url + "/statements/{day}", "statement_token_file", a.keyFile(".secret"),
		}
	}
	wallet := []string{
		"protocol", string(a.kind), "merchant_id", a.merchantID, "app_id", a.appID,
		"notify_url", strings.TrimSuffix(serviceURL, "/") + "/channels/" + a.name + "/callback",
		"private_key_file", a.keyFile(".merchant.pem"), "public_key_file", a.keyFile(".channel.pem"),
	}
	if a.kind == channel.Alipay {
		return append(wallet, "address", a.url+"/gateway.do")
	}
	return append(wallet, "address", a.url, "certificate_serial", certificateSerial, "public_key_id", publicKeyID, "api_key_file", a.keyFile(".secret"))
}

// WriteMapping writes an account's reconciliation mapping. Its source is the directory statements/ACCOUNT under Config.Dir.
func (s *Simulator) WriteMapping(account, path string) error {
	a := s.accounts[account]
	if a == nil {
		return fmt.Errorf("no account is named %q", account)
	}
	layout, err := mappings.ReadFile("mappings/" + string(a.kind) + ".yaml")
	if err != nil {
		return err
	}
	source := filepath.Join(s.dir, "statements", account)
	if err := os.MkdirAll(source, 0o700); err != nil {
		return err
	}
	text := fmt.Sprintf("# The statements of a simulated account.\nchannel: %q\nsource: {url: %q}\n%s", account, source, layout)
	if a.kind != channel.Alipay { // Alipay's lines do not name the merchant
		text += fmt.Sprintf("statement_account: %q\n", a.merchantID)
	}
	return atomicfile.WritePrivate(path, text)
}
