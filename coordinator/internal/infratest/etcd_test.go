//go:build servers && infra

package infratest

import (
	"crypto/rand"
	"fmt"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

func eachEtcd(t *testing.T, test func(t *testing.T, version string)) {
	t.Parallel()
	for _, version := range etcdVersions {
		t.Run(version, func(t *testing.T) { t.Parallel(); test(t, version) })
	}
}

func TestSharedEtcdWithPasswords(t *testing.T) {
	eachEtcd(t, func(t *testing.T, version string) {
		e := startEtcd(t, version, "--auth-token-ttl=2")
		e.restrict("/lockstep/", "/staging/lockstep/")
		configure := func(region, journalURL string) *coordinator {
			return newCoordinator(t, "--region", region, "--etcd-endpoints", e.address, "--journal-url-file", tempFile(t, journalURL+"\n"),
				"--etcd-user=lockstep", "--etcd-password-file", tempFile(t, password+"\n"))
		}
		prodJournal := newJournal(t)
		prod := configure("prod", prodJournal).serve(t)
		await(t, "^200", prod.readiness)
		expect(t, prod.open("g", 1), "^200")
		expect(t, prod.doctor(), "^exit 0", "version: "+version, "quota: 0% of 2048 MiB", "warn etcd compaction: .*never been compacted\n +fix:")
		expect(t, lockstep(t, "doctor", append(prod.flags, "--etcd-password-file", tempFile(t, "wrong"))...), "^exit 1", "authentication failed")
		expect(t, lockstep(t, "doctor --etcd-prefix=/other", prod.flags...), "^exit 1", "grant-permission .* /other/lockstep/")

		staging := configure("staging", newJournal(t))
		expect(t, lockstep(t, "doctor", staging.flags...), "^exit 1", "FAIL identity")
		expect(t, lockstep(t, "serve", staging.flags...), "^exit 1", `belongs to region "prod"`)
		staging.flags = append(staging.flags, "--etcd-prefix=/staging")
		await(t, "^200", staging.serve(t).readiness)
		expect(t, request(staging.api+"/api/dtmsvr/query?gid=g", ""), `"transaction":null`)
		expect(t, staging.open("h", 1), "^200")
		expect(t, staging.commit("h"), "^200")

		e.Kill() // A restart also invalidates every authentication token.
		await(t, "^503 not ready: etcd", prod.readiness)
		e.restart()
		await(t, "^200", prod.readiness)
		second := configure("prod", prodJournal).serve(t)
		await(t, `lockstep_slots_held [3-6]\d\d\n`, func() string { return request(second.admin+"/metrics", "") })
		expect(t, prod.commit("g"), "^200")

		execute(t, prodJournal, "ALTER TABLE lockstep_journal RENAME TO away")
		await(t, "^503 not ready: journal", prod.readiness)
		execute(t, prodJournal, "ALTER TABLE away RENAME TO lockstep_journal")
		await(t, "^200", prod.readiness)
	})
}

func TestQuotaGuardAndFullEtcd(t *testing.T) {
	eachEtcd(t, func(t *testing.T, version string) {
		e := startEtcd(t, version, "--quota-backend-bytes=16777216")
		closed := freeAddr(t)
		c := newCoordinator(t, "--etcd-endpoints", closed+","+e.address, "--journal-url", newJournal(t)).serve(t)
		await(t, "^200", c.readiness)
		expect(t, request(c.admin+"/debug/pprof/cmdline", ""), "--journal-url\x00redacted")
		expect(t, c.open("first", 1), "^200")
		expect(t, c.open("second", 1), "^200")
		fill := func() error {
			_, err := e.cli.Put(t.Context(), "/filler/"+rand.Text(), strings.Repeat("x", 100<<10))
			time.Sleep(10 * time.Millisecond)
			return err
		}
		for range 100 {
			must(t, fill())
		}
		await(t, "^429 .*% full", func() string { return c.open(rand.Text(), 1) })
		expect(t, c.commit("first"), "^200")
		expect(t, c.doctor(), "^exit 1", "FAIL etcd "+closed, "FAIL .* quota: .*\n.*etcd-full.md")

		for fill() == nil {
		}
		expect(t, c.commit("second"), "^503 .*NOSPACE")
		await(t, "^503 not ready: etcd", c.readiness)

		// The steps of docs/runbooks/etcd-full.md.
		ok := func(_ any, err error) { must(t, err) }
		deleted, err := e.cli.Delete(t.Context(), "/filler/", clientv3.WithPrefix())
		must(t, err)
		ok(e.cli.Compact(t.Context(), deleted.Header.Revision, clientv3.WithCompactPhysical()))
		ok(e.cli.Defragment(t.Context(), e.address))
		ok(e.cli.AlarmDisarm(t.Context(), &clientv3.AlarmMember{}))
		// The commit that got 503 may still take effect. Like DTM, Lockstep then answers the retry with the status.
		await(t, "^200|current status 'succeed'", func() string { return c.commit("second") })
		await(t, `"transaction":.*"status":"succeed"`, func() string { return request(c.api+"/api/dtmsvr/query?gid=second", "") })
		await(t, "^200", func() string { return c.open("third", 1) })
	})
}

func TestCompactionSparesOtherApplications(t *testing.T) {
	eachEtcd(t, func(t *testing.T, version string) {
		e := startEtcd(t, version)
		c := newCoordinator(t, "--etcd-endpoints", e.address, "--etcd-prefix=/prod", "--journal-url", newJournal(t)).serve(t)
		await(t, "^200", c.readiness)
		expect(t, c.doctor(), "compaction: by Lockstep")
		historyAt := func(revision int64) string {
			expect(t, c.open(rand.Text(), 1), "^200")
			_, err := e.cli.Get(t.Context(), "/other", clientv3.WithRev(revision))
			return fmt.Sprint(err)
		}
		await(t, "compacted", func() string { return historyAt(1) })
		put, err := e.cli.Put(t.Context(), "/other", "value")
		must(t, err)
		for range 25 { // more than two compaction intervals
			expect(t, historyAt(put.Header.Revision), "<nil>")
			time.Sleep(time.Second)
		}
		await(t, "does not compact this etcd.*/other", c.log)
	})
}
