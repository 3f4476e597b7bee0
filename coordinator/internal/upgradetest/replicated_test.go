//go:build servers

package upgradetest

import (
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// exampleProgram is the binary of participants/replicated/example.
const exampleProgram = "example"

// Arrays of two are indexed by region.
const (
	inEast = iota
	inWest
)

// owners names the accounts whose home is each region. East's accounts are in the slot that handOver moves.
var owners = [2]string{inEast: "a", inWest: "d"}

// participant is a replicated participant in both regions, with the results that its clients expect.
type participant interface {
	// setUp registers the participant and writes the data that the upgrade must preserve.
	setUp(t *testing.T, old release)
	// work makes new payments in both regions. Each stage has its own name.
	work(t *testing.T, stage string)
	// check repeats earlier requests in both regions, then checks the balances.
	check(t *testing.T)
	// finish completes the work that the old release left open.
	finish(t *testing.T)
}

type participants []participant

func (all participants) setUp(t *testing.T, old release) {
	for _, p := range all {
		p.setUp(t, old)
	}
	all.check(t)
}

func (all participants) work(t *testing.T, stage string) {
	for _, p := range all {
		p.work(t, stage)
		p.check(t)
	}
}

func (all participants) check(t *testing.T) {
	for _, p := range all {
		p.check(t)
	}
}

// databaseFlags returns a participant's flags for a new database in a region.
type databaseFlags func(t *testing.T, region int) []string

func onSQLite(t *testing.T, _ int) []string {
	return []string{"--db", "sqlite:" + filepath.Join(t.TempDir(), "data")}
}

// Each region has homes and replicas, so one deployment tests both servers in both roles.
func onPostgreSQLAndMariaDB(t *testing.T, region int) []string {
	if region == inEast {
		return []string{"--db", serverDatabases(t, "LOCKSTEP_TEST_POSTGRES_URL").participants}
	}
	address := serverDatabases(t, "LOCKSTEP_TEST_MYSQL_URL").participants
	name, _, _ := strings.Cut(path.Base(address), "?")
	return []string{"--db", address, "--barrier-schema", name}
}

func TestUpgradeOfReplicatedParticipants(t *testing.T) {
	t.Parallel()
	// This release first had the replicated SDK, serve --replicated and the gateway. It is the only one with their data format 1.
	releases := slices.DeleteFunc(pastReleases(t), func(r release) bool { return r.commit() != "56daffe" })
	onEachDatabase(t, releases, upgradeReplicated)
}

func onEachDatabase(t *testing.T, releases []release, test func(t *testing.T, old, current release, database databaseFlags)) {
	for name, database := range map[string]databaseFlags{"SQLite": onSQLite, "PostgreSQL+MariaDB": onPostgreSQLAndMariaDB} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			upgradeFrom(t, releases, func(t *testing.T, old, current release) { test(t, old, current, database) })
		})
	}
}

func upgradeReplicated(t *testing.T, old, current release, database databaseFlags) {
	d := newDeployment(t)
	payments, gateway, credits := newPaymentService(t, d, database), newGateway(t, old, d, database), newCredits(t, d, database)
	all := participants{payments, gateway, credits}
	var servers [2][]*service
	for i, r := range d.regions() {
		servers[i] = []*service{r.service, payments.services[i], gateway.services[i], credits.services[i]}
	}

	t.Log("old release: finish some work and leave the rest open")
	old.start(t, d.arbiter, d.east.broker, d.west.broker)
	old.run(t, 0, d.command("region", "init", "--regions", "east,west")...)
	old.start(t, slices.Concat(servers[:]...)...)
	all.setUp(t, old)

	t.Log("mixed releases: west is upgraded")
	current.start(t, d.arbiter, d.east.broker, d.west.broker)
	current.start(t, servers[inWest]...)
	all.work(t, "mixed")
	upgradeFormat := d.command("participant", "set", "payments", "--upgrade-format")
	wantText(t, current.run(t, 1, upgradeFormat...), "nothing was changed", "upgrade it in every region")

	wantText(t, current.run(t, 1, d.command("region", "upgrade-format")...), "not every coordinator of east")

	t.Log("mixed releases: east's accounts move to the current release and back")
	d.handOver(t, current, "east", "west")
	all.check(t)
	d.handOver(t, old, "west", "east")

	t.Log("current release: east is upgraded during a payment, and the open work finishes")
	resume := payments.stallPayment(t)
	kill(servers[inEast]...)
	resume()
	current.start(t, servers[inEast]...)
	for _, p := range all {
		p.finish(t)
	}
	all.work(t, "upgraded")

	t.Log("current release: a handover needs no further step")
	d.handOver(t, current, "east", "west")
	d.handOver(t, current, "west", "east")

	t.Log("current release: the payment service switches to data format 3, which the old release refuses")
	wantText(t, current.run(t, 0, d.command("participant", "probe", "payments")...), "data format: 1")
	wantText(t, current.run(t, 0, upgradeFormat...), "data format: 3")
	wantText(t, current.run(t, 0, d.command("region", "upgrade-format")...), "now uses record format 4")
	payments.work(t, "switched")
	payments.check(t)
	current.run(t, 0, d.command("drift", "verify")...)
	for _, s := range payments.services {
		kill(s)
		wantText(t, old.run(t, 1, s.argv...), "the replicated accounts schema", "found format version 4")
	}
	adoptJoinedService(t, current, payments, gateway)
}

func (d deployment) regions() [2]region { return [2]region{inEast: d.east, inWest: d.west} }

func (d deployment) register(t *testing.T, r release, name, accountField string, endpoints [2]string) {
	t.Helper()
	r.run(t, 0, d.command("participant", "set", name, "--placement", "replicated", "--account-field", accountField,
		"--endpoint", fmt.Sprintf("east=%s,west=%s", endpoints[inEast], endpoints[inWest]))...)
}
