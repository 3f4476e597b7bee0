package backup

import (
	"bytes"
	"context"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Fatalf("got %v, want an error with %q", err, text)
	}
}

func prepared(t *testing.T, address string, statements ...string) *database {
	t.Helper()
	db, err := parseDatabase(address, "")
	must(t, err)
	for _, statement := range statements {
		must(t, db.exec(context.WithoutCancel(t.Context()), statement))
	}
	return db
}

func newSQLite(t *testing.T, statements ...string) *database {
	path := filepath.Join(t.TempDir(), "db")
	must(t, os.WriteFile(path, nil, 0o600))
	return prepared(t, "sqlite:"+path, statements...)
}

func TestAnEncryptedBackupNeedsItsKeyAndDetectsChanges(t *testing.T) {
	ctx, dir := t.Context(), t.TempDir()
	withNewKey := func() Store { return Store{directory(dir), newKeys(t)} }
	store := withNewKey()
	db := newSQLite(t, "CREATE TABLE t AS SELECT 'confidential' AS v, zeroblob(3000000)")
	collect := func(l *Local) error { return l.addDump(ctx, db, File{Name: journalName}) }
	_, err := create(ctx, store, collect)
	must(t, err)
	l, err := Fetch(ctx, store)
	must(t, err)
	for path, readable := range map[string]bool{filepath.Join(dir, journalName): false, l.path(journalName): true} {
		content, err := os.ReadFile(path)
		must(t, err)
		if bytes.Contains(content, []byte("confidential")) != readable {
			t.Errorf("%s: want readable = %t", path, readable)
		}
	}
	must(t, l.Close())
	_, err = Fetch(ctx, Store{files: store.files})
	wantError(t, err, "give --backup-keyset")
	_, err = Fetch(ctx, withNewKey())
	wantError(t, err, "does not have this backup's key")

	raw, err := os.ReadFile(filepath.Join(dir, manifestName))
	must(t, err)
	var altered envelope
	must(t, json.Unmarshal(raw, &altered))
	altered.Manifest = bytes.Replace(altered.Manifest, []byte(`"started":"2`), []byte(`"started":"3`), 1)
	altered.SHA256 = checksum(altered.Manifest)
	raw, err = json.Marshal(altered)
	must(t, err)
	must(t, os.WriteFile(filepath.Join(dir, manifestName), raw, 0o600))
	_, err = Fetch(ctx, store)
	wantError(t, err, "altered")

	plain := directory(t.TempDir())
	_, err = create(ctx, Store{files: plain}, collect)
	must(t, err)
	_, err = Fetch(ctx, Store{plain, store.Keys})
	wantError(t, err, "not encrypted")
}

func TestFencesIdentifyTheRegion(t *testing.T) {
	for rows, east := range map[string]bool{
		"(101, 101, 0), (102, 0, 1)":   true,
		"(101, 0, 1), (102, 102, 0)":   false,
		"(101, 0, 1), (201, 102, 1)":   false, // west after it gave every slot away
		"(202, 101, 1), (102, 0, 1)":   true,  // east after the same
		"(101, 101, 0), (201, 0, 1)":   true,  // adopting
		"(100, 100, 0), (203, 102, 1)": true,  // seeded from west
		"(1, 0, 0)":                    true,
		"(202, 202, 0), (102, 102, 0)": false, // west with every slot
	} {
		db := newSQLite(t, "CREATE TABLE lockstep_fence (epoch, home_epoch, copied)", "INSERT INTO lockstep_fence VALUES "+rows)
		db.barrier = DefaultBarrierSchema
		if err := db.checkRegion(t.Context(), "east", 1); (err == nil) != east {
			t.Errorf("fences %s: %v", rows, err)
		}
	}
}

func TestUploadsCarryAChecksum(t *testing.T) {
	locked := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Content-MD5") == "" {
			w.WriteHeader(http.StatusBadRequest)
		}
	}))
	defer locked.Close()
	store, err := OpenStore("s3://backups/one", S3{Endpoint: locked.URL, Region: "test", AccessKey: "a", SecretKey: "b"})
	must(t, err)
	must(t, store.Put(t.Context(), "file", strings.NewReader("data"), 4))
}
