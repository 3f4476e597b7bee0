//go:build servers

package upgradetest

import (
	"context"
	"fmt"
	"net/http"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/deploy/local"
	"github.com/lockstep-tx/lockstep/region/eventlog"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// region is one region's coordinator, embedded broker and wallets.
type region struct {
	coordinator
	broker, wallet *service
	walletURL      string
}

// deployment is two regions and an arbiter. East initially owns the even slots.
type deployment struct {
	file       string
	members    []*service // of the arbiter
	arbiter    *service   // its first member
	east, west region
}

func newDeployment(t *testing.T) deployment {
	d := newDeploymentWithMembers(t, "a")
	d.arbiter.argv = append(d.arbiter.argv, "--tick", "20") // A single member only waits for its own election.
	return d
}

func newDeploymentWithMembers(t *testing.T, names ...string) (d deployment) {
	var members []local.Member
	for _, name := range names {
		members = append(members, local.Member{Name: name, Client: freeAddr(t), Peer: freeAddr(t)})
	}
	topology := "arbiter:\n"
	for _, m := range members {
		member := newService(local.Arbiter(t.TempDir(), m, members...))
		member.ready = "http://" + m.Client + "/health"
		d.members = append(d.members, member)
		topology += fmt.Sprintf("  - %q\n", m.Client)
	}
	d.arbiter = d.members[0]
	topology += "regions:\n"
	for name, r := range map[string]*region{"east": &d.east, "west": &d.west} {
		broker, wallet := freeAddr(t), freeAddr(t)
		r.coordinator, r.walletURL = newCoordinator(t, "--region", name), "http://"+wallet
		r.broker = newService(local.Broker(t.TempDir(), broker))
		r.wallet = newService(local.Participants("wallet", "sqlite:"+filepath.Join(t.TempDir(), "wallet.db"), wallet))
		topology += fmt.Sprintf("  %s: {grpc: [%q], admin: [%q], kafka: [%q]}\n", name, r.grpc, "http://"+r.admin, broker)
	}
	d.file = writeFile(t, "regions.yaml", topology)
	for _, r := range []region{d.east, d.west} {
		r.argv = append(r.argv, "--regions-file", d.file)
	}
	return d
}

func (d deployment) command(args ...string) []string {
	return append(append([]string{"lockstep"}, args...), "--context", d.file)
}

// The accounts share a hash tag with their transactions, so one slot holds everything. East owns it at first.
const (
	hashTag = "{a}"
	payer   = hashTag + "payer"
	payee   = hashTag + "payee"
)

func walletTransfer(base string, amount int, durability client.Durability) client.Tx {
	return client.Tx{Gid: fmt.Sprint(hashTag, amount), Labels: map[string]string{"source": "upgrade"}, Options: client.Options{Durability: durability}, Branches: []client.Branch{
		branch("pay", base+"/wallet/pay", payer, amount), branch("receive", base+"/wallet/receive", payee, amount),
	}}
}

func TestRollingUpgradeOfTwoRegions(t *testing.T) {
	t.Parallel()
	upgradeFrom(t, pastReleases(t), func(t *testing.T, old, current release) { upgradeTwoRegions(t, old, old, current) })
}

// The current CLI chooses compressed records, which the old coordinators must never receive.
func TestRollingUpgradeAfterInitByTheCurrentCLI(t *testing.T) {
	t.Parallel()
	upgradeFrom(t, pastReleases(t)[1:], func(t *testing.T, old, current release) { upgradeTwoRegions(t, current, old, current) })
}

func upgradeTwoRegions(t *testing.T, initializer, baseline, current release) {
	d := newDeployment(t)
	east, west := d.east, d.west
	const registered = "lockstep://wallet"

	t.Log("baseline: one replicated transfer, one open transfer, and one that west has not consumed")
	baseline.start(t, d.arbiter, east.broker, east.wallet, west.broker, west.wallet)
	initializer.run(t, 0, d.command("region", "init", "--regions", "east,west")...)
	baseline.run(t, 0, d.command("participant", "set", "wallet", "--account-field", "account", "--endpoint", "east="+east.walletURL+",west="+west.walletURL)...)
	for _, r := range []region{east, west} {
		post(t, r.walletURL+"/accounts", fmt.Sprintf(`{"id":%q,"balance":%d}`, payer, deposit))
		post(t, r.walletURL+"/accounts", fmt.Sprintf(`{"id":%q}`, payee))
	}
	baseline.start(t, east.service, west.service)
	east.execute(t, walletTransfer(registered, 1, client.Global))
	d.wantTransferred(t, 1, 0)
	open := east.begin(t, walletTransfer(registered, 2, client.Regional))
	for _, b := range walletTransfer(east.walletURL, 2, client.Regional).Branches {
		try(t, open, b)
	}
	kill(west.service)
	unconsumed := east.execute(t, walletTransfer(registered, 4, client.Regional))
	d.awaitFinishEvent(t, unconsumed)

	t.Log("upgrade west, the arbiter and the brokers: with east down, the events can only come from the broker's directory")
	kill(east.service)
	current.start(t, d.arbiter, east.broker, west.broker, west.wallet)
	current.start(t, west.service)
	d.wantTransferred(t, 1+4, 2)

	t.Log("mixed releases: the slot and its open transfer move to the current release and back")
	baseline.start(t, east.service)
	d.handOver(t, current, "east", "west")
	west.execute(t, walletTransfer(registered, 8, client.Global))
	d.wantTransferred(t, 1+4+8, 2)
	d.handOver(t, baseline, "west", "east")

	t.Log("upgrade east and finish the open transfer")
	current.start(t, east.wallet, east.service)
	east.commit(t, open, client.Finished)
	d.wantTransferred(t, 1+2+4+8, 0)
}

// handOver waits until the preflight checks pass, then moves the accounts' slot.
func (d deployment) handOver(t *testing.T, r release, from, to string) {
	t.Helper()
	argv := d.command("region", "handover", "--from", from, "--to", to, "--slots", strconv.Itoa(slot.Of(hashTag)), "--max-lag", hangLimit.String(),
		"--deadline", hangLimit.String(), "--waive", "version,clock")
	eventually(t, func(ctx context.Context) error {
		if out, err := r.command(ctx, append(argv, "--dry-run")).CombinedOutput(); err != nil {
			return fmt.Errorf("preflight: %w\n%s", err, out)
		}
		return nil
	})
	r.run(t, 0, argv...)
}

// awaitFinishEvent waits until east's broker has the last event of a transaction.
func (d deployment) awaitFinishEvent(t *testing.T, gid string) {
	t.Helper()
	reader := eventlog.NewReader(eventlog.ReaderConfig{
		Kafka: eventlog.Kafka{Brokers: []string{d.east.broker.ready}, Region: "east"},
		Index: 1, Partition: slot.Of(gid) % eventlog.Partitions, Partitions: eventlog.Partitions,
	})
	defer reader.Close()
	eventually(t, func(ctx context.Context) error {
		chunk, err := reader.Read(ctx)
		if err != nil {
			return err
		}
		for _, m := range chunk.Messages {
			if m.Event != nil && m.Event.Kind == record.KindFinish && string(m.Event.Gid) == gid {
				return nil
			}
		}
		return fmt.Errorf("the finish event of %s is not published", gid)
	})
}

// wantTransferred waits until both regions show amount as paid, and together hold the amount held.
func (d deployment) wantTransferred(t *testing.T, amount, held int) {
	t.Helper()
	eventually(t, func(ctx context.Context) error {
		frozen := 0
		for _, r := range []region{d.east, d.west} {
			var got struct {
				Balances, Frozen map[string]int
				Faults           []string
			}
			must(t, request(ctx, http.MethodGet, r.walletURL+"/balances", "", &got))
			must(t, request(ctx, http.MethodGet, r.walletURL+"/state", "", &got))
			if got.Balances[payer] != deposit-amount || got.Balances[payee] != amount || len(got.Faults) > 0 {
				return fmt.Errorf("%s has %+v, want %d transferred", r.walletURL, got, amount)
			}
			frozen += got.Frozen["CNY"]
		}
		if frozen != held {
			return fmt.Errorf("%d is held, want %d", frozen, held)
		}
		return nil
	})
}
