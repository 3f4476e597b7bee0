package config

import (
	"strings"
	"testing"
)

func TestAccessWarnings(t *testing.T) {
	for name, c := range map[string]struct {
		config Config
		want   []string
	}{
		"open":         {Config{}, nil},
		"tokens":       {Config{RegionsFile: "r", RegisteredOnly: true, Tokens: "t"}, []string{"viewers can read", "encryption at rest is off"}},
		"OIDC":         {Config{RegionsFile: "r", RegisteredOnly: true, OidcIssuer: "i", Keyset: "k"}, []string{"viewers can read"}},
		"certificates": {Config{RegionsFile: "r", RegisteredOnly: true, TlsClientCa: "c", Keyset: "k"}, []string{"viewers can read", "is an operator"}},
		"read-only":    {Config{RegionsFile: "r", RegisteredOnly: true, Tokens: "t", StrictAccess: true, Keyset: "k", KeysetReadOnly: true}, []string{"encryption at rest is off"}},
		"no tenants":   {Config{Tokens: "t", StrictAccess: true, Keyset: "k"}, []string{"participant-tenants is empty"}},
		"regions":      {Config{Tokens: "t", StrictAccess: true, Keyset: "k", RegionsFile: "r", QuotedKeys: "auto"}, []string{"registered-only is off", "quoted-keys"}},
		"all on":       {Config{RegionsFile: "r", RegisteredOnly: true, TlsClientCa: "c", StrictAccess: true, Keyset: "k"}, nil},
	} {
		got := c.config.AccessWarnings()
		if len(got) != len(c.want) {
			t.Fatalf("%s: got %q, want %q", name, got, c.want)
		}
		for i, want := range c.want {
			if !strings.Contains(got[i], want) {
				t.Errorf("%s: %q lacks %q", name, got[i], want)
			}
		}
	}
}
