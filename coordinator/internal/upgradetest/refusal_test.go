//go:build servers

package upgradetest

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockstep-tx/lockstep/deploy/local"
	"github.com/lockstep-tx/lockstep/participants/sqldb"
	"github.com/lockstep-tx/lockstep/region/format"
)

func TestNewerEtcdLayoutsAreRefused(t *testing.T) {
	t.Parallel()
	current := currentRelease(t)
	d := newDeployment(t)
	current.start(t, d.arbiter) // also serves as a region's external etcd
	endpoint := strings.TrimSuffix(d.arbiter.ready, "/health")
	etcd, err := clientv3.New(clientv3.Config{Endpoints: []string{endpoint}})
	must(t, err)
	defer func() { must(t, etcd.Close()) }()
	_, err = etcd.Put(t.Context(), "/lockstep/99/slot/0000", "x")
	must(t, err)
	before, err := etcd.Put(t.Context(), "/lockstep-arbiter/99/deployment", "x")
	must(t, err)

	current.refuses(t, "/lockstep/99/", "lockstep", "serve", "--etcd-endpoints", endpoint,
		"--journal-url", serverDatabases(t, "LOCKSTEP_TEST_POSTGRES_URL").journal, "--grpc-addr", freeAddr(t), "--admin-addr", freeAddr(t), "--http-addr", freeAddr(t))
	for _, argv := range [][]string{
		d.command("participant", "list"), d.command("region", "init", "--regions", "east,west"),
		d.command("region", "status"), d.command("drift", "run"), d.east.argv,
	} {
		current.refuses(t, "/lockstep-arbiter/99/", argv...)
	}

	after, err := etcd.Get(t.Context(), "/")
	must(t, err)
	if after.Header.Revision != before.Header.Revision {
		t.Errorf("etcd was written: revision %d, was %d", after.Header.Revision, before.Header.Revision)
	}
}

func TestNewerDirectoriesAreRefused(t *testing.T) {
	t.Parallel()
	current := currentRelease(t)
	root, a, b, c := t.TempDir(), freeAddr(t), freeAddr(t), freeAddr(t)
	dir := func(f format.Format) string { return filepath.Join(root, f.Name) }
	for f, args := range map[format.Format][]string{
		format.EtcdDir:    local.Embedded(dir(format.EtcdDir), local.Addresses{GRPC: a, Admin: b, HTTP: c}).Args,
		format.ArbiterDir: local.Arbiter(dir(format.ArbiterDir), local.Member{Name: "a", Client: a, Peer: b}).Args,
		format.BrokerDir:  local.Broker(dir(format.BrokerDir), a).Args,
		format.ReconDir:   {"recon", "cases", "--state", "sqlite:" + filepath.Join(t.TempDir(), "recon.db"), "--dir", dir(format.ReconDir)},
	} {
		t.Run(f.Name, func(t *testing.T) {
			dir := dir(f)
			must(t, os.Mkdir(dir, 0o700))
			must(t, os.WriteFile(f.MarkerFile(dir), []byte("99\n"), 0o600))
			current.refuses(t, f.Title, append([]string{"lockstep"}, args...)...)
			if entries, err := os.ReadDir(dir); err != nil || len(entries) != 1 {
				t.Errorf("the directory holds %v (%v), want only the marker", entries, err)
			}
		})
	}
}

// The payment tables are migrated last, so this fails unless all formats are checked before the first migration.
func TestRefusalLeavesBothParticipantDatabasesUnchanged(t *testing.T) {
	t.Parallel()
	current := currentRelease(t)
	buyer, merchant := "sqlite:"+filepath.Join(t.TempDir(), "buyer.db"), "sqlite:"+filepath.Join(t.TempDir(), "merchant.db")
	execSQL(t, merchant, "CREATE TABLE lockstep_format AS SELECT 'payment' AS name, 99 AS version")
	current.refuses(t, "payment schema", "lockstep-participants", "serve", "--db-buyer", buyer, "--db-merchant", merchant)
	for _, address := range []string{buyer, merchant} {
		db, _, err := sqldb.Open(t.Context(), address)
		must(t, err)
		var created int
		must(t, errors.Join(db.QueryRow("SELECT count(*) FROM sqlite_master WHERE name <> 'lockstep_format'").Scan(&created), db.Close()))
		if created != 0 {
			t.Errorf("%s has %d new schema objects", address, created)
		}
	}
}
