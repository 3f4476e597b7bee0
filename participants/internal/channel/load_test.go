package channel_test

import (
	"encoding/base64"
	"encoding/pem"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/internal/channel"
	"github.com/lockstep-tx/lockstep/participants/internal/channel/channels"
)

func TestLoadNamesTheCause(t *testing.T) {
	forKinds(t, []channel.Kind{channel.WeChat}, func(f *fixture) {
		dir := f.TempDir()
		for key, name := range map[string]string{"private_key_file": "merchant.key", "public_key_file": "channel.key", "api_key_file": "api.key"} {
			data, err := os.ReadFile(f.settings()[key])
			f.ok(err)
			if block, _ := pem.Decode(data); block != nil {
				data = []byte("\ufeff" + base64.StdEncoding.EncodeToString(block.Bytes) + "\r\n")
			}
			f.ok(os.WriteFile(filepath.Join(dir, name), data, 0o600))
		}
		const valid = `channels:
  - {name: card, protocol: iso8583, address: "127.0.0.1:1", merchant_id: 000000000000123, terminal_id: 01}
  - name: wechat
    protocol: wechat
    address: http://127.0.0.1:1
    notify_url: http://127.0.0.1:1/channels/wechat/callback
    merchant_id: 19
    app_id: wx1
    certificate_serial: 1E3
    public_key_id: PUB_KEY_ID_1
    private_key_file: merchant.key
    public_key_file: channel.key
    api_key_file: api.key
`
		file := filepath.Join(dir, "channels.yaml")
		f.ok(os.WriteFile(file, []byte(valid), 0o600))
		if loaded := f.load(file); len(loaded) != 2 || loaded["card"].Kind() != channel.Card {
			f.Fatalf("loaded %v", loaded)
		}
		for _, c := range [][3]string{
			{valid, "", "at least one account"},
			{valid, valid + "---\n" + valid, "one YAML document"},
			{valid, valid + "#" + strings.Repeat("x", 1<<20), "exceeds"},
			{"channels:", "accounts:", `unknown key "accounts"`},
			{"name: wechat", "name: card", `line 3: account "card": another account has the same name`},
			{"name: wechat", "name: ../x", "lower-case letters"},
			{"protocol: wechat", "protocol: stripe", "use iso8583, wechat or alipay"},
			{"app_id: wx1", "appid: wx1", `unknown setting "appid"`},
			{"app_id: wx1", "app_id: wx1\n    app_id: wx2", "already defined"},
			{"app_id: wx1", "app_id: [wx1]", "one value"},
			{"app_id: wx1", `app_id: 'w"x'`, "app_id"},
			{"    address: http://127.0.0.1:1\n", "", "address is required"},
			{"address: http://127.0.0.1:1", "address: http://pay.example", "requires https"},
			{"address: http://127.0.0.1:1", "address: http://127.0.0.1:1/v3", "no path"},
			{`"127.0.0.1:1"`, "127.0.0.1", "HOST:PORT"},
			{"terminal_id: 01", "terminal_id: 000000001", "at most 8"},
			{"terminal_id: 01", "terminal_id: 01, tls: ", "tls is empty"},
			{"terminal_id: 01", "terminal_id: 01, tls_ca_file: ca.pem", "require tls: true"},
			{"terminal_id: 01", "terminal_id: 01, statement_url: 'http://127.0.0.1:1/'", "{day}"},
			{"merchant.key", "absent.key", "private_key_file: open"},
			{"merchant.key", "channel.key", "not an unencrypted RSA private key"},
			{"channel.key", "merchant.key", "not an RSA public key"},
			{"api.key", "channel.key", "an API v3 key has 32"},
		} {
			f.ok(os.WriteFile(file, []byte(strings.Replace(valid, c[0], c[1], 1)), 0o600))
			if _, err := channels.Load(file); err == nil || !strings.Contains(err.Error(), c[2]) {
				f.Errorf("with %.80q: %v; want %q", c[1], err, c[2])
			}
		}
	})
}
