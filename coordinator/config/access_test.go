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
		"tokens":       {Config{Tokens: "t"}, []string{"viewers can read", "encryption at rest is off"}},
		"OIDC":         {Config{OidcIssuer: "i", Keyset: "k"}, []string{"viewers can read"}},
		"certificates": {Config{TlsClientCa: "c", Keyset: "k"}, []string{"viewers can read", "is an operator"}},
		"read-only":    {Config{Tokens: "t", StrictAccess: true, Keyset: "k", KeysetReadOnly: true}, []string{"encryption at rest is off"}},
		"all on":       {Config{TlsClientCa: "c", StrictAccess: true, Keyset: "k"}, nil},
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
