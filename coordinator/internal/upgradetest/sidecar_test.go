//go:build servers

package upgradetest

import (
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/sqldb"
)

const sidecarFile = `table: credits
id: id
account_field: user
columns: {free: {min: 0}, held: {min: 0}}
history: {statement: {amount: integer}}
branches:
  spend:
    try: {free: -payload.amount, held: payload.amount}
    confirm: {held: -payload.amount}
    append: {statement: {amount: -payload.amount}}
  earn:
    confirm: {free: payload.amount}
    append: {statement: {amount: payload.amount}}
`

// newSidecarCredits serves the example's branches with sidecars.
func newSidecarCredits(t *testing.T, d deployment, database databaseFlags) *credits {
	c, file := newCredits(t, d, database), writeFile(t, "credits.yaml", sidecarFile)
	c.opening = `{"id":%q,"row":{"free":%d}}`
	for i, s := range c.services {
		s.ready = c.urls[i] + "/readyz"
		s.argv = append([]string{"lockstep-participants", "sidecar", "--config", file, "--create-tables"}, s.argv[1:]...)
	}
	return c
}

func TestUpgradeOfASidecarWithOpenHolds(t *testing.T) {
	t.Parallel()
	onEachDatabase(t, releasesSince(t, "d809313"), upgradeSidecar)
}

func upgradeSidecar(t *testing.T, old, current release, database databaseFlags) {
	d := newDeployment(t)
	c := newSidecarCredits(t, d, database)
	all := participants{c}

	t.Log("old release: each region has a hold to confirm and a hold to cancel")
	old.start(t, d.arbiter, d.east.broker, d.west.broker)
	old.run(t, 0, d.command("region", "init", "--regions", "east,west")...)
	old.start(t, slices.Concat([]*service{d.east.service, d.west.service}, c.services[:])...)
	all.setUp(t, old)

	t.Log("mixed releases: each region has one old and one current program")
	current.start(t, d.arbiter, d.east.broker, d.west.broker)
	current.start(t, d.west.service, c.services[inEast])
	all.work(t, "mixed")

	t.Log("current release: east's holds move to west, and all holds end")
	current.start(t, d.east.service, c.services[inWest])
	d.handOver(t, current, "east", "west")
	all.check(t)
	c.finish(t)
	all.check(t)
	d.handOver(t, current, "west", "east")
	all.work(t, "upgraded")
	c.awaitStatements(t, len(c.finished)+len(c.toCommit))
	current.run(t, 0, d.command("drift", "verify")...)
}

// awaitStatements waits until each region's history has a debit and an equal credit for each committed transfer, and nothing else.
func (c *credits) awaitStatements(t *testing.T, committed int) {
	t.Helper()
	for _, s := range c.services {
		db, _, err := sqldb.Open(t.Context(), s.flag("--db"))
		must(t, err)
		eventually(t, func(context.Context) error {
			var rows, sum int
			must(t, db.QueryRowContext(t.Context(), "SELECT count(*), sum(amount) FROM statement").Scan(&rows, &sum))
			if rows != 2*committed || sum != 0 {
				return fmt.Errorf("%s has %d history rows with the sum %d, want %d and 0", s.ready, rows, sum, 2*committed)
			}
			return nil
		})
		must(t, db.Close())
	}
}
