//go:build servers

package backup

import (
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/chaos/proc"
)

func TestPostgresIsCopiedOnlyWhereItFits(t *testing.T) {
	ctx, path, dump := t.Context(), filepath.Join(t.TempDir(), "dump"), File{Engine: postgres}
	server, err := proc.OpenServer(ctx, os.Getenv("LOCKSTEP_TEST_DEVCTL"), postgres, false)
	if server != nil {
		defer func() { must(t, server.Close()) }()
	}
	must(t, err)
	admin := prepared(t, server.URL, "CREATE USER reader REPLICATION PASSWORD 'secret'", "CREATE DATABASE private", "REVOKE CONNECT ON DATABASE private FROM PUBLIC")
	var size uint64
	must(t, admin.queryRow(ctx, "SELECT sum(pg_database_size(oid))::bigint FROM pg_database", &size))
	address, err := url.Parse(server.URL)
	must(t, err)
	address.User = url.UserPassword("reader", "secret")
	source, warnings := prepared(t, address.String()), ""
	source.warn = func(text string) { warnings += text }

	volume, err := os.MkdirTemp("", "volume") // The copy's server may run as another user, who cannot enter t.TempDir.
	must(t, err)
	defer func() { must(t, os.Remove(volume)) }() // This fails if a copy is left.
	must(t, os.Chmod(volume, 0o755))
	t.Setenv(copyDirVariable, volume)
	major, err := source.postgresMajor(ctx)
	must(t, err)
	must(t, source.withCopy(ctx, major, func(string) error {
		copies, err := os.ReadDir(volume)
		if len(copies) != 1 {
			t.Errorf("the copy's volume has %v", copies)
		}
		return err
	}))

	defer func(original func(string) (uint64, error)) { freeBytes = original }(freeBytes)
	freeBytes = func(string) (uint64, error) { return size, nil }
	source.method = Copy
	wantError(t, source.dump(ctx, path, &dump), "nothing was copied")
	source.method = Auto
	must(t, source.dump(ctx, path, &dump))
	if !strings.Contains(warnings, "dumped directly") || !strings.Contains(warnings, volume+" has") {
		t.Errorf("the warnings are %q", warnings)
	}
}
