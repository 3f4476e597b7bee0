package e2e

import (
	"context"
	"database/sql"
	"errors"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// The procedure is that of docs/databases.md for a row that no region has.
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
	deletes := func() float64 { return a.coord["east"].metric("etcd_mvcc_delete_total") }
	before := deletes()
	lost := pay("lost", payer)
	eventually(t, time.Minute, "the record has left etcd", func() bool { return a.decided("east", lost) && deletes() > before })
	pay("behind-the-gap", a.accounts.west[1])
	a.killRegion("east")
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
