package encryption

import (
	"bytes"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockstep-tx/lockstep/region/format"
)

var (
	secret  = []byte("a card number")
	discard = slog.New(slog.DiscardHandler)
)

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func useNewKeyset(t testing.TB) string {
	path := filepath.Join(t.TempDir(), "keyset.json")
	_, err := Create(path)
	check(t, err)
	check(t, Use(path, false, discard))
	t.Cleanup(func() { active.Store(nil) })
	return path
}

func encrypted(t testing.TB) []byte {
	t.Helper()
	stored, err := Encrypt("test", secret)
	check(t, err)
	return stored
}

func TestRotation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		plain := encrypted(t)
		path := useNewKeyset(t)
		original, err := os.ReadFile(path)
		check(t, err)
		first := encrypted(t)
		if !bytes.Equal(plain, secret) || bytes.Contains(first, secret) {
			t.Fatalf("without a keyset: %q; with one: %q", plain, first)
		}
		id, err := Add(path)
		check(t, err)
		time.Sleep(reloadEvery)
		if !bytes.Equal(encrypted(t), first) {
			t.Error("a key encrypts before it is promoted")
		}
		check(t, Promote(path, id))
		time.Sleep(reloadEvery)
		second := encrypted(t)
		if bytes.Equal(second, first) {
			t.Error("the promoted key does not encrypt")
		}
		for _, content := range [][]byte{original, []byte("{")} { // neither may replace the loaded keys
			check(t, os.WriteFile(path, content, 0o600))
			time.Sleep(reloadEvery)
			for _, stored := range [][]byte{plain, first, second} {
				if value, err := Decrypt("test", stored); err != nil || !bytes.Equal(value, secret) {
					t.Errorf("got %q, %v", value, err)
				}
			}
		}
	})
}

func TestMissingKeyIsNotDamage(t *testing.T) {
	useNewKeyset(t)
	stored := encrypted(t)
	if _, err := Decrypt("another purpose", stored); !errors.Is(err, ErrDamaged) {
		t.Errorf("another purpose: %v", err)
	}
	for i := len(header); i < len(stored); i++ {
		altered := bytes.Clone(stored)
		altered[i] ^= 1
		for _, damaged := range [][]byte{altered, stored[:i]} {
			if _, err := Decrypt("test", damaged); !errors.Is(err, ErrDamaged) || CheckKey(damaged) != nil {
				t.Errorf("damage at byte %d: %v", i, err)
			}
		}
	}
	for cause, configure := range map[string]func(){
		"no keyset is configured": func() { active.Store(nil) },
		"does not have it":        func() { useNewKeyset(t) },
		"cannot be read":          func() { UseOnDemand(filepath.Join(t.TempDir(), "absent"), discard) },
	} {
		configure()
		_, err := Decrypt("test", stored)
		if !errors.Is(err, format.ErrNoKey) || errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), cause) || CheckKey(stored) == nil {
			t.Errorf("%s: %v", cause, err)
		}
	}
}

func TestUnreadableKeysetNeverFallsBackToPlaintext(t *testing.T) {
	path := useNewKeyset(t)
	UseOnDemand(path+".absent", discard)
	if stored, err := Encrypt("test", secret); err == nil {
		t.Errorf("stored %q", stored)
	}
}

func TestKeysetFileIsPrivateAndNeverOverwritten(t *testing.T) {
	path := useNewKeyset(t)
	if _, err := Create(path); err == nil || !strings.Contains(err.Error(), "already exists") {
		t.Errorf("creating it again: %v", err)
	}
	if err := Promote(path, 0); err == nil || !strings.Contains(err.Error(), "no enabled key 0") {
		t.Errorf("promoting an unknown key: %v", err)
	}
	info, err := os.Stat(path)
	check(t, err)
	if info.Mode().Perm() != 0o600 {
		t.Errorf("its mode is %v", info.Mode())
	}
}

func BenchmarkEncrypt1KiB(b *testing.B) {
	useNewKeyset(b)
	value := make([]byte, 1024)
	for b.Loop() {
		_, err := Encrypt("test", value)
		check(b, err)
	}
}
