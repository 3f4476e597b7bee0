//go:build servers

package upgradetest

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
)

func TestUpgradeUnderSurviveRegion(t *testing.T) {
	t.Parallel()
	upgradeFrom(t, releasesSince(t, "9021b94"), upgradeUnderSurviveRegion)
}

func upgradeUnderSurviveRegion(t *testing.T, old, current release) {
	d := newDeploymentWithMembers(t, "a", "b", "c")
	c := newSidecarCredits(t, old, d, onSQLite)
	for _, member := range d.members {
		member.argv = append(member.argv, "--survive", "region")
	}
	for _, r := range d.regions() {
		// An automatic failback paces all slots. The test hands back only the slot of its accounts.
		r.argv = append(r.argv, "--survive", "region", "--failback-after", "1h")
	}
	east := []*service{d.east.broker, c.services[inEast], d.east.service}
	west := []*service{d.west.broker, c.services[inWest], d.west.service}

	t.Log("old release: the deployment enters the mode, and each region has open holds")
	old.start(t, d.members...)
	old.run(t, 0, d.command("region", "init", "--regions", "east,west")...)
	old.start(t, slices.Concat(east, west)...)
	d.awaitProtected(t, old)
	c.setUp(t, old)
	c.check(t)

	t.Log("mixed releases: the arbiter and west are upgraded, and the holds end")
	// A region that has stopped in order is not failed over for 30 seconds.
	must(t, d.west.process.Stop())
	current.start(t, d.members...)
	current.start(t, west...)
	d.awaitProtected(t, current)
	c.check(t)
	c.finish(t)
	c.work(t, "mixed")
	c.check(t)

	t.Log("old release: east is lost with a commit and an open transaction that west can learn only from the arbiter")
	must(t, d.west.process.Stop())
	c.transfer(t, inEast)
	undecided := c.holdInWestForEast(t)
	kill(east...)

	t.Log("current release: west takes east's slots without an operator")
	current.start(t, d.west.service)
	d.west.abort(t, undecided)
	c.awaitBalances(t, c.urls[inWest]) // This comes first, because a repeat would make up for a lost commit.
	for _, x := range c.finished {
		d.west.execute(t, c.tx(x))
	}
	c.transfer(t, inWest)
	c.awaitRows(t, c.services[inWest])

	t.Log("current release: east returns on the old release's disks, is recovered, and serves its accounts again")
	current.start(t, east...)
	d.awaitProtected(t, current)
	d.handOver(t, current, "west", "east")
	c.work(t, "upgraded")
	c.check(t)
	c.awaitRows(t, c.services[:]...)
	current.run(t, 0, d.command("drift", "verify")...)
}

// awaitProtected waits until the deployment would survive the loss of either region.
func (d deployment) awaitProtected(t *testing.T, r release) {
	t.Helper()
	eventually(t, func(ctx context.Context) error {
		out, err := r.command(ctx, d.command("region", "status")).CombinedOutput()
		if err != nil {
			return fmt.Errorf("region status: %w\n%s", err, out)
		}
		if !bytes.Contains(out, []byte("survives a region: yes")) {
			return fmt.Errorf("the deployment is not protected:\n%s", out)
		}
		return nil
	})
}

// holdInWestForEast begins a transaction in one of east's slots, which holds credits of west's user. It returns the gid.
func (c *credits) holdInWestForEast(t *testing.T) string {
	t.Helper()
	x := creditTransfer{from: inWest, amount: 7}
	gid := c.d.east.begin(t, client.Tx{Gid: "{" + owners[inEast] + "}undecided", Branches: c.tx(x).Branches})
	try(t, gid, c.branches(x, c.urls[inWest], c.urls[inEast])[0])
	awaitFields(t, c.urls[inWest]+"/balances", object{"balances": object{owners[inWest] + ":held": x.amount}})
	return gid
}
