//go:build servers

package upgradetest

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
)

// joinedServices returns each region's lockstep-participants payments, with the addresses and databases of the two older services.
func joinedServices(payments *paymentService, g *gateway) (joined [2]*service) {
	for i := range joined {
		joined[i] = &service{ready: payments.services[i].ready, argv: append([]string{"lockstep-participants", "payments"}, payments.services[i].argv[3:]...)}
		for _, arg := range g.services[i].argv[2:] {
			if slices.Contains([]string{"--listen", "--db", "--barrier-schema"}, arg) {
				arg = "--gateway" + arg[1:]
			}
			joined[i].argv = append(joined[i].argv, arg)
		}
	}
	return joined
}

func TestUpgradeOfTheJoinedService(t *testing.T) {
	t.Parallel()
	onEachDatabase(t, releasesSince(t, "c314f9d"), upgradeJoined)
}

func upgradeJoined(t *testing.T, old, current release, database databaseFlags) {
	d := newDeployment(t)
	payments, g, credits := newPaymentService(t, d, database), newGateway(t, old, d, database), newCredits(t, d, database)
	payments.books = g
	all := participants{g, payments, credits}
	var servers [2][]*service
	joined := joinedServices(payments, g)
	hasFormat6 := !old.isBefore("9021b94")
	books := &accounting{payments: payments, gateway: g}
	if hasFormat6 {
		all = append(all, books)
		sealCardTokens(t, old, joined)
	}
	for i := range joined {
		servers[i] = []*service{d.regions()[i].service, joined[i], credits.services[i]}
	}

	t.Log("old release: finish some work and leave the rest open")
	old.start(t, d.arbiter, d.east.broker, d.west.broker)
	old.run(t, 0, d.command("region", "init", "--regions", "east,west")...)
	old.start(t, slices.Concat(servers[:]...)...)
	payments.register(t, old) // The gateway needs both participants to open a merchant.
	all.setUp(t, old)
	// Later releases register a new participant without barrier rows, so there is nothing to switch.
	hasBarrierRows := old.commit() == "c314f9d"
	if hasBarrierRows {
		for _, x := range spanningTransfers {
			credits.begin(t, x)
		}
	}

	if hasFormat6 {
		books.keepReports(t)
	}

	t.Log("mixed releases: west is upgraded")
	current.start(t, d.arbiter, d.east.broker, d.west.broker)
	current.start(t, servers[inWest]...)
	if hasFormat6 {
		books.checkReports(t)
	}
	all.work(t, "mixed")

	t.Log("current release: east is upgraded during a payment, and its accounts move with their open holds")
	resume := payments.stallPayment(t)
	kill(servers[inEast]...)
	resume()
	current.start(t, servers[inEast]...)
	d.handOver(t, current, "east", "west")
	for _, p := range all {
		p.finish(t)
	}
	d.handOver(t, current, "west", "east")
	all.work(t, "upgraded")
	checkLists(t, payments)
	current.run(t, 0, d.command("drift", "verify")...)
	if hasBarrierRows {
		replaceRows(t, old, current, payments, joined, credits)
		return
	}
	credits.repeatCalls(t, credits.finished)
	all.check(t)
	if hasFormat6 {
		checkReport(t, payments)
		return
	}

	t.Log("current release: the switch posts an opening balance, and the old release then refuses the database")
	wantText(t, current.run(t, 0, d.command("participant", "set", "payments", "--upgrade-format")...), "data format: 6")
	checkReport(t, payments)
	kill(joined[inEast])
	wantText(t, old.run(t, 1, joined[inEast].argv...), "found format version 6")
}

// checkReport requires that the books have all that the old release's buyers hold.
func checkReport(t *testing.T, s *paymentService) {
	t.Helper()
	var want int
	for name, balance := range s.balances {
		if strings.HasPrefix(name, "buyer ") {
			want += balance
		}
	}
	for _, base := range s.urls {
		eventually(t, func(ctx context.Context) error {
			var report struct {
				Balanced bool
				Buyers   []struct{ Books int } `json:"buyers_now"`
			}
			err := request(ctx, http.MethodGet, base+"/reports/2026-01-01", "", &report)
			if err == nil && (!report.Balanced || report.Buyers[0].Books != want) {
				err = fmt.Errorf("the buyers have %d, and the report has %+v", want, report)
			}
			return err
		})
	}
}

// adoptJoinedService follows docs/older-services.md with the data of both older services.
func adoptJoinedService(t *testing.T, current release, payments *paymentService, g *gateway) {
	joined := joinedServices(payments, g)
	t.Log("current release: west runs the joined service beside east's older ones")
	kill(g.services[inWest])
	current.start(t, joined[inWest], payments.services[inEast])
	g.work(t, "west-joined")
	payments.work(t, "west-joined")

	t.Log("current release: both regions switch, and no earlier balance income reaches a book")
	kill(g.services[inEast], payments.services[inEast])
	current.start(t, joined[inEast])
	for name, want := range map[string]string{"gateway": "data format: 2", "payments": "data format: 6"} {
		wantText(t, current.run(t, 0, g.d.command("participant", "set", name, "--upgrade-format")...), want)
	}
	g.work(t, "joined")
	g.check(t)
	payments.check(t)
	checkLists(t, payments)
	checkReport(t, payments)
	current.run(t, 0, g.d.command("drift", "verify")...)
	kill(joined[:]...)
	for _, older := range []*service{g.services[inEast], payments.services[inEast]} {
		wantText(t, current.run(t, 1, older.argv...), "belongs to lockstep-participants payments")
	}
}
