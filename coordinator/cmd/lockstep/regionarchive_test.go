package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestArchiveMovesOldAuditLinesAndKeepsTheChain(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	for _, text := range []string{"first-note", "second-note"} {
		if err := w.conductor().Audit(t.Context(), "note", text, "", time.Now().Add(-time.Second)); err != nil {
			t.Fatal(err)
		}
		file := filepath.Join(t.TempDir(), "archive.json")
		w.must("region", "archive", "--to", file+".recent")
		w.must("region", "archive", "--older-than=0s", "--to", file, "--dry-run")
		if out, code := w.command("region", "archive", "--older-than=0s", "--to", file+".recent"); code != exitFailure {
			t.Fatalf("an existing file was accepted: %s", out)
		}
		if !strings.Contains(w.must("region", "history"), text) {
			t.Fatal("a line was removed without being archived")
		}
		w.must("region", "archive", "--older-than=0s", "--to", file)
		if saved, err := os.ReadFile(file); err != nil || !strings.Contains(string(saved), text) {
			t.Fatalf("archive: %s, %v", saved, err)
		}
		rows, err := w.conductor().Arbiter.List(t.Context(), "audit", "")
		if out := w.must("region", "history"); err != nil || len(rows) != 1 || strings.Contains(out, text) {
			t.Fatalf("%d rows are left (%v):\n%s", len(rows), err, out)
		}
	}
}
