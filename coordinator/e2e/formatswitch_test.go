package e2e

import (
	"fmt"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/region/registry"
)

// awaitForm waits until a region has posted a payment, with or without rows in the barrier's tables.
func (p *paymentRegions) awaitForm(region, gid string, replaced bool) {
	p.t.Helper()
	query := fmt.Sprintf(`SELECT (SELECT min(state = 'posted') FROM lockstep_entry WHERE gid = '%s') IS TRUE AND %t = NOT EXISTS
		(SELECT 1 FROM dtm_barrier_barrier WHERE gid = '%[1]s' UNION SELECT 1 FROM lockstep_touched WHERE gid = '%[1]s')`, gid, replaced)
	eventually(p.t, time.Minute, fmt.Sprintf("%s has posted %s, with replaced rows: %t", region, gid, replaced), func() bool {
		return alterSQLite(p.t, p.balancesOf(region), query) == "1"
	})
}

// East fails before the switch to format 4, and west after it. Each loses payments that it has acknowledged but not replicated.
func TestRetriesCountOnceAcrossTheFormatSwitchAndTwoFailovers(t *testing.T) {
	t.Parallel()
	d := newDeployment(t)
	for name, format := range map[string]int{"payments": 5, "gateway": 2} { // as c314f9d has registered them
		noError(t, registry.Set(t.Context(), d.arbiter(), registry.Participant{Name: name, Placement: registry.Replicated, Format: format, Compacts: true}))
	}
	p := newPaymentRegions(t, d)
	amounts, gids := map[string]int{"replicated": 100, "retried before": 200, "retried after": 400, "new": 800, "lost in west": 1600}, map[string]string{}
	pay := func(region string, orders ...string) {
		t.Helper()
		for _, no := range orders {
			gids[no] = p.payIn(region, no, amounts[no]).Gid
		}
	}

	pay("east", "replicated")
	p.awaitSpent(100)
	p.broker["east"].kill()
	pay("east", "retried before", "retried after")
	p.awaitSpent(700, "east")
	p.lose("east")
	p.failOver("east", "west", "--at-risk", "allow")
	pay("west", "replicated", "retried before")
	p.awaitForm("west", gids["retried before"], false)

	p.bringBack("east")
	for _, name := range []string{"payments", "gateway"} {
		eventually(t, time.Minute, name+" switches", func() bool { // East's service may still be starting.
			_, err := p.lockstep("participant", "set", name, "--upgrade-format", "--context", p.file)
			return err == nil
		})
	}
	pay("west", "replicated", "retried before", "retried after")
	p.recoverRegion(0, "east is current", "east", "--no-failback", "--wait", "30s")
	pay("west", "new")
	p.awaitSpent(1500)
	for _, region := range p.names {
		p.awaitForm(region, gids["replicated"], false)
		p.awaitForm(region, gids["new"], true)
	}

	p.broker["west"].kill()
	pay("west", "lost in west")
	p.awaitSpent(3100, "west")
	p.lose("west")
	p.failOver("west", "east", "--at-risk", "allow")
	pay("east", "replicated", "retried before", "retried after", "new", "lost in west")
	p.awaitSpent(3100, "east")
	p.bringBack("west")
	p.recoverRegion(0, "west is current", "west", "--no-failback", "--wait", "30s")
	p.awaitSpent(3100)
	p.succeed("drift", "verify")
}
