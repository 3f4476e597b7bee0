package e2e

import (
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/region/slot"
)

func TestARecoveryStopsForASeedIfTheSurvivorsHaveTrimmedItsHistory(t *testing.T) {
	t.Parallel()
	short := func() []string { return []string{"--embedded", "--data-dir", t.TempDir(), "--keep-finished", "10s"} }
	p := newPaymentRegions(t, deployOn(t, regionNames, nil, map[string][]string{"east": short(), "west": short()}, nil, func(*deployment) {}))
	p.payIn("east", "trimmed", 100)
	p.awaitSpent(100)
	eventually(t, time.Minute, "west has trimmed the buyer's first event", func() bool {
		return strings.Contains(p.coord["west"].get(fmt.Sprintf("/v1/region/events?origin=1&slot=%d&after=0&limit=1", slot.Of(p.buyer))), "trimmed")
	})
	p.broker["east"].kill()
	lost := p.payIn("east", "unreplicated", 200)
	p.awaitSpent(300, "east")
	p.lose("east")
	p.failOverEast("block", "0-1023")
	p.wipe("east")
	p.bringBack("east")
	consent := []string{"--disks-lost", "--confirm-region", "east"}
	p.recoverRegion(1, "lockstep backup restore region DIR --seed", "east", consent...)
	p.west.must("POST", "/v1/payments", p.order("overdraft", openingBalance-100), http.StatusServiceUnavailable)

	location, west := filepath.Join(t.TempDir(), "west"), p.coord["west"]
	runCLI(t, 0, "", slices.Concat([]string{"backup", "create", "region", location, "--admin-addr", west.addr.Admin}, west.args)...)
	p.coord["east"].kill()
	p.coord["east"] = p.coord["east"].on(t.TempDir())
	runCLI(t, 0, "region recover", slices.Concat([]string{"backup", "restore", "region", location, "--seed"}, p.coord["east"].args)...)
	p.coord["east"].restart()
	wantInOrder(t, p.recoverRegion(0, "region east has recovered", "east", consent...), "replayed "+lost.Gid, "lifting the at-risk policy")
	p.payIn("east", "afterwards", 400)
	p.awaitSpent(700)
	p.wantPayout(700)
}

// West receives one branch of east's history and north another, as after an earlier release has started east on an empty etcd.
func TestOneCommandEndsAForkAmongTheSurvivors(t *testing.T) {
	t.Parallel()
	d := deploy(t, []string{"east", "west", "north"}, nil)
	payer, payee := d.accounts.staying[1], d.accounts.staying[2]
	pay := func(name, at string, amount int) {
		t.Helper()
		(&activeShops{deployment: d}).wantOutcome("east", d.payment(name, at, payer, payee, amount), true)
	}
	// North's branch is shorter than west's in the first slot, as long in the second, and longer in the third.
	at := d.accounts.staying[3:6]
	d.level(time.Minute)
	d.coord["north"].kill()
	for i, account := range []string{at[0], at[0], at[1], at[2]} {
		pay(fmt.Sprint("old", i), account, 1)
	}
	eventually(t, time.Minute, "west has the old branch", func() bool { return d.money("west", payer) == deposit-4 })
	d.coord["east"].kill()
	d.coord["west"].kill()
	arbiter := d.arbiter()
	row, err := arbiter.Get(t.Context(), "stores", "east/0")
	noError(t, err)
	noError(t, arbiter.Delete(t.Context(), "stores", "east/0", row.Rev))
	broker := d.broker["east"]
	broker.kill()
	args := slices.Clone(broker.cmd.Args[1:])
	args[slices.Index(args, "--data-dir")+1] = t.TempDir()
	d.broker["east"] = startChild(t, broker.log, program, args...)
	d.coord["east"] = d.coord["east"].on(t.TempDir())
	d.coord["east"].restart()
	d.coord["north"].restart()
	for i, account := range []string{at[0], at[1], at[2], at[2]} {
		pay(fmt.Sprint("new", i), account, 10)
	}
	eventually(t, time.Minute, "north has the new branch", func() bool { return d.money("north", payer) == deposit-40 })
	d.coord["west"].restart()
	d.coord["east"].awaitRefusal("has forked|older than", false)

	out := d.recoverRegion(0, "region east has recovered", "east", "--disks-lost", "--confirm-region", "east")
	t.Log(out)
	wantInOrder(t, out, "divergent transactions", "lifting the at-risk policy")
	for _, account := range at {
		pay("after", account, 100)
	}
	pay("old2", at[1], 1)
	pay("new1", at[1], 10)
	for _, region := range d.names {
		eventually(t, time.Minute, region+" has each payment once", func() bool { return d.money(region, payer) == deposit-344 })
	}
	runCLI(t, 0, "", "drift", "verify", "--context", d.file)
}
