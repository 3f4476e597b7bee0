//go:build servers && infra

package e2e

import (
	"crypto/rand"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockstep-tx/lockstep/coordinator/internal/testtools"
	"github.com/lockstep-tx/lockstep/participants/sqldb"
)

// startS3 runs SeaweedFS with the bucket "backups", and puts its address and credentials in the environment.
func startS3(t *testing.T) *minio.Client {
	dir, access, secret := t.TempDir(), rand.Text(), rand.Text()
	identities := filepath.Join(dir, "identities.json")
	noError(t, os.WriteFile(identities, fmt.Appendf(nil,
		`{"identities":[{"name":"test","credentials":[{"accessKey":%q,"secretKey":%q}],"actions":["Admin","Read","Write","List"]}]}`, access, secret), 0o600))
	args := []string{"server", "-dir=" + dir, "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-s3", "-s3.config=" + identities, "-s3.port.iceberg=0",
		"-master.telemetry=false", "-master.volumeSizeLimitMB=64", "-volume.max=50"}
	addrs := freeAddrs(t, 8)
	for i, flag := range strings.Fields("s3.port s3.port.grpc master.port master.port.grpc volume.port volume.port.grpc filer.port filer.port.grpc") {
		_, port, err := net.SplitHostPort(addrs[i])
		noError(t, err)
		args = append(args, "-"+flag+"="+port)
	}
	startChild(t, filepath.Join(dir, "log"), filepath.Join(testtools.Conda(t, "seaweedfs=4.18"), "weed"), args...)
	s3, err := minio.New(addrs[0], &minio.Options{Creds: credentials.NewStaticV4(access, secret, "")})
	noError(t, err)
	eventually(t, 2*time.Minute, "SeaweedFS creates the bucket", func() bool { return s3.MakeBucket(t.Context(), "backups", minio.MakeBucketOptions{}) == nil })
	t.Setenv("AWS_ENDPOINT_URL_S3", "http://"+addrs[0])
	t.Setenv("AWS_ACCESS_KEY_ID", access)
	t.Setenv("AWS_SECRET_ACCESS_KEY", secret)
	return s3
}

func runSQL(t *testing.T, address string, statements ...string) {
	t.Helper()
	db, _, err := sqldb.Open(t.Context(), address)
	noError(t, err)
	for _, statement := range statements {
		_, err := db.ExecContext(t.Context(), statement)
		noError(t, err)
	}
	noError(t, db.Close())
}

// walletCall starts a wallet on a database, makes one request, stops the wallet and returns the response.
func walletCall(t *testing.T, db, schema, method, path, body string) (response string) {
	t.Helper()
	binary, err := shopProgram()
	noError(t, err)
	addr := freeAddrs(t, 1)[0]
	defer startChild(t, filepath.Join(t.TempDir(), "log"), binary, "wallet", "--db", db, "--barrier-schema", schema, "--listen", addr).kill()
	eventually(t, time.Minute, "the wallet answers", func() bool {
		req, err := http.NewRequest(method, "http://"+addr+path, strings.NewReader(body))
		noError(t, err)
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			return false
		}
		raw, err := io.ReadAll(resp.Body)
		response = string(raw)
		return resp.Body.Close() == nil && err == nil && resp.StatusCode == http.StatusOK
	})
	return response
}

func TestBackupOnServers(t *testing.T) {
	s3 := startS3(t)
	t.Setenv("PATH", os.Getenv("PATH")+":"+filepath.Join(testtools.Debian(t, "mariadb-client"), "usr", "bin"))
	endpoints := os.Getenv("LOCKSTEP_TEST_ETCD_ENDPOINTS")
	etcd, err := clientv3.New(clientv3.Config{Endpoints: strings.Split(endpoints, ",")})
	noError(t, err)
	defer func() { noError(t, etcd.Close()) }()

	for _, engine := range []string{"POSTGRES", "MYSQL"} {
		t.Run(engine, func(t *testing.T) {
			variable, schema := "LOCKSTEP_TEST_"+engine+"_URL", "barrier_"+strings.ToLower(rand.Text())
			journalDB, walletDB, prefix := freshDatabase(t, variable), freshDatabase(t, variable), "/"+rand.Text()
			walletCall(t, walletDB, schema, http.MethodPost, "/accounts", `{"id":"ann","balance":4711}`)
			t.Setenv("LOCKSTEP_PARTICIPANT_DB", "wallet="+walletDB)
			c := start(t, "--etcd-endpoints", endpoints, "--etcd-prefix", prefix, "--journal-url", journalDB)
			location := "s3://backups/" + engine
			checkStandaloneRestore(t, c, location, []string{"--barrier-schema", "wallet=" + schema}, func() {
				_, err := etcd.Delete(t.Context(), prefix, clientv3.WithPrefix())
				noError(t, err)
				for _, address := range []string{journalDB, walletDB} {
					u, err := url.Parse(address)
					noError(t, err)
					runSQL(t, os.Getenv(variable), "DROP DATABASE "+u.Path[1:], "CREATE DATABASE "+u.Path[1:])
				}
				runSQL(t, os.Getenv(variable), "DROP DATABASE IF EXISTS "+schema)
			})
			c.kill()
			runSQL(t, walletDB, "SELECT epoch, home_epoch FROM "+schema+".lockstep_fence WHERE NOT copied")
			if balances := walletCall(t, walletDB, schema, http.MethodGet, "/balances", ""); !strings.Contains(balances, `"ann":4711`) {
				t.Errorf("the restored wallet has %s", balances)
			}

			runCLI(t, 0, "participant-wallet.dump", "backup", "verify", location)
			noError(t, s3.RemoveObject(t.Context(), "backups", engine+"/journal.dump", minio.RemoveObjectOptions{}))
			runCLI(t, 1, "journal.dump is missing", "backup", "verify", location)
			t.Setenv("AWS_SECRET_ACCESS_KEY", "wrong")
			runCLI(t, 1, "signature", "backup", "verify", location)
		})
	}
}
