package e2e

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// wantInDoubt executes tx in west and expects a retryable "in doubt" that names the cause.
func (d *deployment) wantInDoubt(tx client.Tx, cause string) {
	d.t.Helper()
	c := d.coord["west"].client()
	eventually(d.t, time.Minute, tx.Gid+" is in doubt: "+cause, func() bool {
		s, err := c.Execute(d.t.Context(), tx, client.Decided)
		if !client.Retryable(err) {
			d.t.Fatalf("%s got a final answer: %v %s %v", tx.Gid, s.GetPhase(), s.GetReason(), err)
		}
		return strings.Contains(err.Error(), "in doubt") && strings.Contains(err.Error(), cause)
	})
}

// wantOutcome repeats tx in a region until it has an outcome.
func (d *deployment) wantOutcome(region string, tx client.Tx, committed bool) {
	d.t.Helper()
	c := d.coord[region].client()
	s := persist(d.t, time.Minute, func(ctx context.Context) (client.State, error) { return c.Execute(ctx, tx, client.Settled) })
	if s.Committed() != committed {
		d.t.Fatalf("%s in %s is %v (%s), want committed=%v", tx.Gid, region, s.GetPhase(), s.GetReason(), committed)
	}
}

// countingParticipant registers a participant without replicas. It returns the number of branch calls to its endpoint in west.
func (d *deployment) countingParticipant(name string, flags ...string) *atomic.Int64 {
	d.t.Helper()
	var calls atomic.Int64
	srv := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/west/spend" {
			calls.Add(1)
		}
	}))
	d.t.Cleanup(srv.Close)
	if out, err := d.lockstep(append([]string{"participant", "set", name, "--context", d.file, "--endpoint", "east=" + srv.URL + "/east,west=" + srv.URL + "/west"}, flags...)...); err != nil {
		d.t.Fatal(err, out)
	}
	return &calls
}

// East commits payments that it never replicates. Their clients retry in west during the outage and in east after the failback.
func TestRetriesAcrossAFailoverGetTheOriginalOutcome(t *testing.T) {
	t.Parallel()
	d := newDeployment(t)
	pinnedCalls, sharedCalls := d.countingParticipant("pinned"), d.countingParticipant("shared", "--placement", "shared")
	d.level(time.Minute)
	payer, eastPayee, westPayee := d.accounts.staying[1], d.accounts.staying[2], d.accounts.west[1]
	slots := strconv.Itoa(slot.Of(payer)) + "," + strconv.Itoa(slot.Of(eastPayee))
	spend := func(participant, name string, retryLimit int) client.Tx {
		url := "lockstep://" + participant + "/spend"
		return client.Tx{Gid: "{" + payer + "}" + name, Branches: []client.Branch{{ID: "b", Try: url, Confirm: url, Cancel: url}}, Options: client.Options{RetryLimit: retryLimit}}
	}
	succeed := func(tool *child) {
		t.Helper()
		if code := tool.ended(2 * time.Minute); code != 0 {
			t.Fatalf("exit %d:\n%s", code, tool.text())
		}
	}
	local, across := d.payment("local", payer, payer, eastPayee, 100), d.payment("across", payer, payer, westPayee, 200)
	fresh, pinned := d.payment("fresh", payer, payer, westPayee, 400), spend("pinned", "pinned", 1)

	d.broker["east"].kill()
	d.wantOutcome("east", local, true)
	d.wantOutcome("east", across, true)
	d.killRegion("east")
	if _, err := d.coord["west"].client().Execute(t.Context(), local, client.Decided); !client.Retryable(err) || !strings.Contains(err.Error(), "region east owns") {
		t.Errorf("a request for the unreachable region: %v", err)
	}
	failover := d.failover("east", "west", "--at-risk", "block", "--fenced-by", "power", "--slots", slots)
	if code := failover.ended(2 * time.Minute); code != 1 || !strings.Contains(failover.text(), "the slots have moved, but participant pinned") {
		t.Fatalf("exit %d, want 1 for the undeclared participant:\n%s", code, failover.text())
	}

	d.wantOutcome("west", across, true) // proved by the payee's confirmed branch
	d.wantOutcome("west", spend("shared", "shared", 0), true)
	d.wantInDoubt(local, "account_at_risk")
	d.wantInDoubt(fresh, "account_at_risk")
	d.wantInDoubt(pinned, "only in region east")
	d.coord["west"].kill() // the withheld aborts must survive a restart
	d.coord["west"].restart()

	d.revive("east")
	if n := d.settle(2 * time.Minute); n != 0 {
		t.Errorf("%d transactions needed an operator", n)
	}
	d.wantOutcome("west", spend("pinned", "recovered", 0), true)
	eventually(t, time.Minute, "the failback's preflight passes", func() bool {
		return d.tool("preflight", "--from", "west", "--to", "east", "--slots", slots, "--max-lag", "5m").ended(time.Minute) == 0
	})
	succeed(d.tool("failback", "--from", "west", "--to", "east", "--slots", slots, "--max-lag", "5m", "--deadline", "1m"))
	d.wantOutcome("east", local, true)
	d.wantOutcome("east", across, true)
	d.wantOutcome("east", fresh, false)
	d.wantOutcome("east", pinned, false)
	(&load{d: d}).exact(nil, map[string]int64{payer: -300, eastPayee: 100, westPayee: 200}, time.Minute)
	if pinnedCalls.Load() != 0 || sharedCalls.Load() < 2 {
		t.Errorf("west got %d calls for pinned data and %d for shared data; want none, and a try and a confirm", pinnedCalls.Load(), sharedCalls.Load())
	}
}
