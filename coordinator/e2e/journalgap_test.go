package e2e

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/coordinator/store/etcdstore"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// These are the steps of region recover for a row that no region has.
func TestAGapInTheJournalIsReportedAndAFailoverEndsIt(t *testing.T) {
	t.Parallel()
	a := &activeShops{deployment: newDeployment(t)}
	payer := a.accounts.staying[1]
	slots := strconv.Itoa(slot.Of(payer))
	pay := func(name, to string) string {
		return persist(t, time.Minute, func(ctx context.Context) (client.State, error) {
			return a.coord["east"].client().Execute(ctx, a.payment(name, payer, payer, to, 5), client.Settled)
		}).GetGid()
	}
	a.broker["east"].kill()
	lost := pay("lost", payer)
	eventually(t, time.Minute, "the journal has the record", func() bool { return a.decided("east", lost) })
	pay("behind-the-gap", a.accounts.west[1])
	a.killRegion("east")
	deleteLiveRecord(t, dataDir(a.coord["east"]), lost)
	db, err := sql.Open("sqlite", filepath.Join(dataDir(a.coord["east"]), "journal.db"))
	if err != nil {
		t.Fatal(err)
	}
	_, err = db.Exec("DELETE FROM lockstep_journal WHERE gid = ?", []byte(lost))
	if err := errors.Join(err, db.Close()); err != nil {
		t.Fatal(err)
	}
	a.revive("east")
	a.awaitOutput("region verify --timeout 3s", false, "slot "+slots+": the journal has lost event")

	a.succeed("region", "failover", "--from", "east", "--to", "west", "--slots", slots, "--although-it-answers",
		"--at-risk", "block", "--may-spend", "--confirm-region", "east", "--plan", "any")
	a.succeed("region", "divergence", "--settle", "--reason", "test")
	a.awaitOutput("region failback --from west --to east --max-lag 5m --slots "+slots, true)
	after := pay("after", a.accounts.west[1])
	eventually(t, time.Minute, "the slot replicates again", func() bool { return a.decided("west", after) })
	a.awaitOutput("region verify", true)
	a.level(time.Minute)
}

// deleteLiveRecord removes a finished transaction from a stopped coordinator's etcd, unless the coordinator already has.
// A remaining record would be written to the journal again after the restart.
func deleteLiveRecord(t *testing.T, dir, gid string) {
	t.Helper()
	store, err := etcdstore.StartEmbedded(t.Context(), dir)
	if err != nil {
		t.Fatal(err)
	}
	key := fmt.Sprintf("%stx/%04d/%s", etcdstore.Prefix, slot.Of(gid), gid)
	_, err = store.Client().Delete(t.Context(), key)
	if err := errors.Join(err, store.Close()); err != nil {
		t.Fatal(err)
	}
}
