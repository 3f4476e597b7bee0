package main

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

const walletDump = "CREATE DATABASE wallet;\n-- Dump completed\n"

// walletBackup returns the directory of a backup that has only walletDump.
func walletBackup(t *testing.T) string {
	t.Helper()
	manifest := fmt.Sprintf(`{"kind":"region","region":"east","files":[{"name":"participant-wallet.dump","participant":"wallet","engine":"mysql","bytes":%d,"sha256":"%x"}]}`,
		len(walletDump), sha256.Sum256([]byte(walletDump)))
	dir := t.TempDir()
	for name, content := range map[string]string{
		"participant-wallet.dump": walletDump,
		"manifest.json":           fmt.Sprintf(`{"version":1,"sha256":"%x","manifest":%s}`, sha256.Sum256([]byte(manifest)), manifest),
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}
