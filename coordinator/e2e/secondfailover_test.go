package e2e

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// failOver takes the slots of the buyer and the merchant, which keeps the recovery short. flags may name other --slots.
func (p *paymentRegions) failOver(from, to string, flags ...string) {
	p.t.Helper()
	slots := strconv.Itoa(slot.Of(p.buyer)) + "," + strconv.Itoa(slot.Of(p.merchant))
	p.region(0, "", append([]string{"failover", "--from", from, "--to", to, "--slots", slots, "--confirm-region", from, "--plan", "any", "--fenced-by", "power", "--accounts-wait", "1m"}, flags...)...)
}

func TestASecondFailoverKeepsTheFirstOnesBlock(t *testing.T) {
	t.Parallel()
	p := newPaymentRegions(t, deploy(t, []string{"east", "west", "north"}, nil))
	p.payIn("east", "replicated", 100)
	p.awaitSpent(100)
	p.broker["east"].kill()
	paid := p.payIn("east", "unreplicated", openingBalance-100)
	p.awaitSpent(openingBalance, "east")
	p.lose("east")
	p.failOver("east", "west", "--at-risk", "block", "--slots", "0-1023") // North would otherwise wait for the holds of east's other slots.
	p.lose("west")
	p.failOver("west", "north", "--at-risk", "allow", "--although-unsettled")

	p.bringBack("west")
	arbiter := p.arbiter()
	eventually(t, time.Minute, "west has recovered", func() bool {
		owners, err := arbiter.Owners(t.Context())
		noError(t, err)
		return !owners.Unrecovered()[2]
	})
	for range 10 { // The new owner lifts a policy within a quarter of a second.
		time.Sleep(100 * time.Millisecond)
		p.api["north"].must("GET", "/v1/payments/"+paid.ID, nil, 503)
	}
	p.api["north"].must("POST", "/v1/payments", p.order("spent again", 5000), 503)
	p.region(0, "slots: block", "at-risk", "east")
	if testing.Short() {
		return
	}

	p.bringBack("east")
	p.recoverRegion(0, "posted 1 divergent", "east", "--no-failback")
	p.awaitSpent(openingBalance)
	p.api["north"].final("POST", "/v1/payments", p.order("spent later", 5000), 422)
}

// The journals keep records for less than the hour that a recovery usually compares.
func TestRecoveryFinishesAfterAFailoverAndItsReverse(t *testing.T) {
	t.Parallel()
	short := func() []string { return []string{"--embedded", "--data-dir", t.TempDir(), "--keep-finished", "5m"} }
	p := newPaymentRegions(t, deployOn(t, regionNames, nil, map[string][]string{"east": short(), "west": short()}, nil, func(*deployment) {}))
	p.payIn("east", "replicated", 100)
	p.awaitSpent(100)
	p.broker["east"].kill()
	p.payIn("east", "unreplicated", 200)
	p.awaitSpent(300, "east")
	p.lose("east")
	p.failOver("east", "west")
	p.bringBack("east")
	p.awaitOutput("region status", true, "must be posted")
	p.lose("west")
	p.failOver("west", "east", "--although-unsettled")
	p.bringBack("west")

	p.recoverRegion(0, "region east has recovered", "east", "--wait", "30s")
	p.awaitSpent(300)
	p.recoverRegion(0, "because of --keep-finished", "west", "--wait", "30s")
	if status := runCLI(t, 0, "", "region", "status", "--context", p.file); strings.Contains(status, "CRITICAL") || strings.Contains(status, " is failing") {
		t.Errorf("the status is still critical:\n%s", status)
	}
	p.payIn("west", "afterwards", 400)
	p.awaitSpent(700)
}

// East's coordinator has returned, but cannot hand a slot back while its payment service is down.
func TestAFailoverToARegionThatHasNotCutItsJournalKeepsItsPayments(t *testing.T) {
	t.Parallel()
	p := newPaymentRegions(t, newDeployment(t))
	p.payIn("east", "replicated", 100)
	p.awaitSpent(100)
	p.broker["east"].kill()
	p.payIn("east", "unreplicated", 200)
	p.awaitSpent(300, "east")
	p.lose("east")
	p.failOver("east", "west", "--at-risk", "allow")
	p.payIn("west", "in west", 400)
	store := p.arbiter()
	_, err := store.Put(t.Context(), "retention", arbiter.Row{Key: "east", Value: []byte(`{"paused":"an outdated reason"}`)})
	noError(t, err)
	p.revive("east")
	p.lose("west")

	slots := strconv.Itoa(slot.Of(p.buyer)) + "," + strconv.Itoa(slot.Of(p.merchant))
	back := p.failover("west", "east", "--slots", slots, "--fenced-by", "power", "--although-unsettled", "--accounts-wait", "1m")
	eventually(t, time.Minute, "east owns the slot", func() bool {
		owners, err := store.Owners(t.Context())
		noError(t, err)
		owner := owners[slot.Of(p.buyer)]
		return owner.Region == "east" && owner.Seal != nil
	})
	old := p.services["east"]
	p.services["east"] = startChild(t, old.log, old.cmd.Path, old.cmd.Args[1:]...)
	if code := back.ended(2 * time.Minute); code != 0 {
		t.Fatalf("exit %d:\n%s", code, back.text())
	}
	p.bringBack("west")
	p.recoverRegion(0, "west is current", "west", "--no-failback", "--wait", "30s")
	p.payIn("east", "afterwards", 800)
	p.awaitSpent(1500)
	p.succeed("drift", "verify")
	p.awaitOutput("region status", true, "history in east: entries older than")
}
