package main

import (
	"io"
	"path/filepath"
	"strings"
	"testing"
)

func TestASigningKeyIsCreatedOnce(t *testing.T) {
	args := []string{"signing-key", filepath.Join(t.TempDir(), "key.pem")}
	var first, second strings.Builder
	exits := run(t.Context(), args, &first, io.Discard) + run(t.Context(), args, &second, io.Discard)
	if exits != 0 || !strings.Contains(first.String(), "PUBLIC KEY") || first.String() != second.String() {
		t.Errorf("exit codes add up to %d, with the keys %q and %q", exits, &first, &second)
	}
}
