package keyfiles

import (
	"crypto/x509"
	"errors"
	"log/slog"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/testca"
)

func TestCARotation(t *testing.T) {
	t.Parallel()
	first, second := testca.New(t), testca.New(t)
	a, errA := os.ReadFile(first.Cert)
	b, errB := os.ReadFile(second.Cert)
	bundle, err := CA(first.Cert, slog.New(slog.DiscardHandler))
	if err := errors.Join(errA, errB, err); err != nil {
		t.Fatal(err)
	}
	old, renewed := first.Issue(t, "x"), second.Issue(t, "x")
	valid := func(id *testca.Identity, at time.Time) bool {
		return bundle.Get().VerifyClient([]*x509.Certificate{id.Pair.Leaf}, at) == nil
	}
	for _, step := range []struct {
		name, content string
		old, renewed  bool
	}{
		{"the first CA", string(a), true, false},
		{"both, saved on Windows", strings.ReplaceAll("\ufeff"+string(a)+"\ufeff"+string(b), "\n", "\r\n"), true, true},
		{"truncated", string(a) + string(b[:100]), true, true},
		{"empty", "", true, true},
		{"the second CA", string(b), false, true},
	} {
		if err := os.WriteFile(first.Cert, []byte(step.content), 0o600); err != nil {
			t.Fatal(err)
		}
		bundle.checked = time.Time{}
		if o, r := valid(old, time.Now()), valid(renewed, time.Now()); o != step.old || r != step.renewed {
			t.Errorf("%s: old certificate valid: %v, new certificate valid: %v", step.name, o, r)
		}
	}
	if valid(renewed, time.Now().Add(2*time.Hour)) {
		t.Error("a cached certificate stays valid after its expiry")
	}
}

func TestTokenFile(t *testing.T) {
	t.Parallel()
	file := t.TempDir() + "/token"
	for content, valid := range map[string]bool{"lk_a": true, "\ufefflk_a \r\n\r\n": true, "\n": false, "operator shop 00": false, "l\x00k\x00": false} {
		if err := os.WriteFile(file, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		if token, err := Token(file, slog.Default()); (err == nil) != valid || valid && token.Get() != "lk_a" {
			t.Errorf("%q: error %v, want valid: %v", content, err, valid)
		}
	}
}
