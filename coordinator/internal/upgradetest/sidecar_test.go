//go:build servers

package upgradetest

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"maps"
	"math/big"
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

// decimalSidecarFile also has a version, a conserved quantity, and a max at which open tries reserve room.
const decimalSidecarFile = `table: credits
id: id
account_field: user
version: "1"
columns: {free: {type: decimal, scale: 2, min: 0, max: 5000}, held: {type: decimal, scale: 2, min: 0}}
conserved: {credits: {columns: [free, held]}}
history: {statement: {amount: decimal}}
branches:
  spend:
    try: {free: -decimal(payload.amount), held: decimal(payload.amount)}
    confirm: {held: -decimal(payload.amount)}
    append: {statement: {amount: -decimal(payload.amount)}}
  earn:
    confirm: {free: decimal(payload.amount)}
    append: {statement: {amount: decimal(payload.amount)}}
`

// newSidecarCredits serves the example's branches with sidecars. Their columns are decimals if the old release has that type.
func newSidecarCredits(t *testing.T, old release, d deployment, database databaseFlags) *credits {
	c := newCredits(t, d, database)
	c.opening = `{"id":%q,"row":{"free":%s}}`
	c.decimals = !old.isBefore("9021b94")
	text := sidecarFile
	if c.decimals {
		text = decimalSidecarFile
	}
	file := writeFile(t, "credits.yaml", text)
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
	c := newSidecarCredits(t, old, d, database)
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
	c.awaitRows(t, c.services[:]...)
	current.run(t, 0, d.command("drift", "verify")...)
}

// awaitRows waits until each of these sidecars' tables is exactly as the committed transfers require. No hold may be open.
func (c *credits) awaitRows(t *testing.T, sidecars ...*service) {
	t.Helper()
	want := map[string]int{}
	for i, user := range owners {
		want["free "+user], want["held "+user] = c.owned[i], 0
	}
	for _, x := range c.committed {
		want[x.gid()+" spend "+owners[x.from]] = -x.amount
		want[x.gid()+" earn "+owners[1-x.from]] = x.amount
	}
	for _, s := range sidecars {
		db, _, err := sqldb.Open(t.Context(), s.flag("--db"))
		must(t, err)
		eventually(t, func(context.Context) error {
			if got := c.readRows(t, db); !maps.Equal(got, want) {
				return fmt.Errorf("%s has the rows %v, want %v", s.ready, got, want)
			}
			return nil
		})
		must(t, db.Close())
	}
}

// readRows returns the accounts' columns and the history rows' amounts, in the smallest unit.
func (c *credits) readRows(t *testing.T, db *sql.DB) map[string]int {
	t.Helper()
	rows, err := db.QueryContext(t.Context(), `SELECT concat('free ', id), free FROM credits
		UNION ALL SELECT concat('held ', id), held FROM credits
		UNION ALL SELECT concat(gid, ' ', branch_id, ' ', account), amount FROM statement`)
	must(t, err)
	amounts := map[string]int{}
	for rows.Next() {
		var name, text string
		must(t, rows.Scan(&name, &text))
		if c.decimals {
			text += "e2"
		}
		amount, isNumber := new(big.Rat).SetString(text)
		if !isNumber || !amount.IsInt() {
			t.Fatalf("%s is %s, which is not a whole number of the smallest unit", name, text)
		}
		amounts[name] += int(amount.Num().Int64())
	}
	must(t, errors.Join(rows.Err(), rows.Close()))
	return amounts
}
