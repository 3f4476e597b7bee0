package backup

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/tink-crypto/tink-go/v2/tink"

	"github.com/lockstep-tx/lockstep/internal/encryption"
)

func newKeys(t *testing.T) tink.DeterministicAEAD {
	t.Helper()
	path := filepath.Join(t.TempDir(), "keyset")
	_, err := encryption.Create(path)
	must(t, err)
	keys, err := encryption.Cipher(path)
	must(t, err)
	return keys
}

// participantBackup returns a backup in which each database names its participant. payments shares that of gateway.
func participantBackup(t *testing.T, keys tink.DeterministicAEAD) (store Store, dir string) {
	t.Helper()
	dir = t.TempDir()
	store = Store{directory(dir), keys}
	_, err := create(t.Context(), store, func(l *Local) error {
		for _, f := range []File{
			{Name: journalName},
			{Name: "participant-gateway.dump", Participant: "gateway", Shared: map[string]string{"payments": DefaultBarrierSchema}},
			{Name: "participant-wallet.dump", Participant: "wallet"},
		} {
			must(t, l.addDump(t.Context(), newSQLite(t, "CREATE TABLE t AS SELECT '"+f.Participant+"' AS owner"), f))
		}
		return nil
	})
	must(t, err)
	return store, dir
}

func TestExtractWritesOneParticipantsDatabase(t *testing.T) {
	for _, keys := range []tink.DeterministicAEAD{nil, newKeys(t)} {
		store, dir := participantBackup(t, keys)
		must(t, os.Remove(filepath.Join(dir, journalName))) // Damage to another file does not matter.
		for name, want := range map[string]string{"wallet": "wallet", "payments": "gateway"} {
			path := filepath.Join(t.TempDir(), "extracted")
			_, err := Extract(t.Context(), store, name, path)
			must(t, err)
			var owner string
			must(t, prepared(t, "sqlite:"+path).queryRow(t.Context(), "SELECT owner FROM t", &owner))
			info, err := os.Stat(path)
			must(t, err)
			if owner != want || info.Mode().Perm() != 0o600 {
				t.Errorf("%s, encrypted %t: the database of %q, with mode %v", name, keys != nil, owner, info.Mode())
			}
		}
	}
}

func TestAFailedExtractLeavesNothingAndOverwritesNothing(t *testing.T) {
	store, dir := participantBackup(t, newKeys(t))
	damaged := filepath.Join(dir, "participant-gateway.dump")
	content, err := os.ReadFile(damaged)
	must(t, err)
	content[len(content)/2] ^= 1
	must(t, os.WriteFile(damaged, content, 0o600))
	for name, c := range map[string]struct {
		keys                        tink.DeterministicAEAD
		participant, existing, want string
	}{
		"wrong key":      {newKeys(t), "wallet", "other", "does not have this backup's key"},
		"no key":         {nil, "wallet", "other", "give --backup-keyset"},
		"unknown name":   {store.Keys, "points", "other", `no participant "points"; it has gateway, payments, wallet`},
		"empty name":     {store.Keys, "", "other", "no participant"},
		"damaged file":   {store.Keys, "gateway", "other", "participant-gateway.dump fails its checksum"},
		"existing file":  {store.Keys, "wallet", "out", "out exists"},
		"old SQLite log": {store.Keys, "wallet", "out-wal", "out-wal exists"},
	} {
		t.Run(name, func(t *testing.T) {
			target := t.TempDir()
			t.Setenv("TMPDIR", target)
			must(t, os.WriteFile(filepath.Join(target, c.existing), []byte("kept"), 0o600))
			_, err := Extract(t.Context(), Store{store.files, c.keys}, c.participant, filepath.Join(target, "out"))
			wantError(t, err, c.want)
			left, err := os.ReadDir(target)
			must(t, err)
			kept, err := os.ReadFile(filepath.Join(target, c.existing))
			must(t, err)
			if len(left) != 1 || string(kept) != "kept" {
				t.Errorf("it left %v, and the existing file has %.20q", left, kept)
			}
		})
	}
}
