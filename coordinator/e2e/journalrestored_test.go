//go:build servers

package e2e

import (
	"database/sql"
	"fmt"
	"net/url"
	"os"
	"syscall"
	"testing"
)

// copyDatabase replaces a PostgreSQL database with a copy of another. Nothing may be connected to either.
func copyDatabase(t *testing.T, from, to string) {
	t.Helper()
	name := func(address string) string {
		u, err := url.Parse(address)
		noError(t, err)
		return u.Path[1:]
	}
	db, err := sql.Open("pgx", os.Getenv("LOCKSTEP_TEST_POSTGRES_URL"))
	noError(t, err)
	for _, statement := range []string{"DROP DATABASE " + name(to) + " WITH (FORCE)", "CREATE DATABASE " + name(to) + " TEMPLATE " + name(from)} {
		_, err := db.ExecContext(t.Context(), statement)
		noError(t, err)
	}
	noError(t, db.Close())
}

func TestOneCommandRestoresAnOlderJournalOnAServer(t *testing.T) {
	t.Parallel()
	for _, lost := range []string{"replicated", "unreplicated"} {
		t.Run(lost, func(t *testing.T) {
			t.Parallel()
			journal, backup := freshDatabase(t, "LOCKSTEP_TEST_POSTGRES_URL"), freshDatabase(t, "LOCKSTEP_TEST_POSTGRES_URL")
			stores := map[string][]string{"east": {"--embedded", "--data-dir", t.TempDir(), "--journal-url", journal, "--ready-without-kafka"}}
			p := newPaymentRegions(t, deployOn(t, regionNames, nil, stores, nil, func(*deployment) {}))
			whileStopped := func(from, to string) {
				p.coord["east"].signal(syscall.SIGTERM) // It writes its finished transactions to the journal first.
				<-p.coord["east"].done
				copyDatabase(t, from, to)
				p.coord["east"].restart()
			}
			p.payIn("east", "in the backup", 100)
			whileStopped(journal, backup)
			for i := range 4 {
				p.payIn("east", fmt.Sprint("replicated ", i), 200)
			}
			p.awaitBooked()
			p.awaitReplicated("east")
			spent := int64(900)
			if lost == "unreplicated" {
				p.broker["east"].kill()
				for _, no := range []string{"unreplicated", "unreplicated too"} { // etcd keeps the last finished record.
					p.payIn("east", no, 1000)
					spent += 1000
				}
			}
			whileStopped(backup, journal)
			p.awaitOutput("region status", true, "have lost finished transactions", "lockstep region recover east")
			if lost == "unreplicated" {
				p.broker["east"] = startChild(t, p.broker["east"].log, program, p.broker["east"].cmd.Args[1:]...)
				p.recoverRegion(1, "or confirm that they are lost", "east")
				wantInOrder(t, p.recoverRegion(0, "has recovered", "east", "--disks-lost", "--confirm-region", "east"), "\nreplayed ", "lifting the at-risk policy")
				p.payIn("west", "unreplicated", 1000)
			} else {
				p.recoverRegion(0, "has recovered", "east")
			}
			p.payIn("east", "replicated 0", 200)
			p.payIn("east", "afterwards", 1)
			p.awaitSpent(spent + 1)
			p.wantPayout(spent + 1)
			p.succeed("drift", "verify")
		})
	}
}
