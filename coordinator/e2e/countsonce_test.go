package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/payment"
	"github.com/lockstep-tx/lockstep/region/slot"
)

func (p *paymentRegions) paymentsDir(region string) string {
	return filepath.Join(p.dir, "payments-"+region)
}

func (p *paymentRegions) killEast() {
	p.killRegion("east")
	p.services["east"].kill()
}

func (p *paymentRegions) reviveEast() {
	was := p.services["east"]
	p.services["east"] = startChild(p.t, was.log, was.cmd.Path, was.cmd.Args[1:]...)
	p.revive("east")
}

// failCalls makes a region's database fail the branch calls whose entries match a condition. "" ends that.
func (p *paymentRegions) failCalls(region, condition string) {
	p.t.Helper()
	db, err := barrier.OpenSQLite(p.t.Context(), filepath.Join(p.paymentsDir(region), "merchant.db"))
	noError(p.t, err)
	statements := "DROP TRIGGER IF EXISTS fault_INSERT; DROP TRIGGER IF EXISTS fault_UPDATE;"
	if condition != "" {
		for _, event := range []string{"INSERT", "UPDATE"} {
			statements += "CREATE TRIGGER fault_" + event + " BEFORE " + event + " ON lockstep_entry WHEN " + condition + " BEGIN SELECT RAISE(ABORT, 'injected'); END;"
		}
	}
	_, err = db.ExecContext(p.t.Context(), "BEGIN IMMEDIATE;"+statements+" COMMIT")
	noError(p.t, errors.Join(err, db.Close()))
}

// awaitBalances waits until both regions have the given entries of GET /balances.
func (p *paymentRegions) awaitBalances(want map[string]int64) {
	p.t.Helper()
	var wrong []string
	defer func() {
		if len(wrong) > 0 {
			p.t.Log(wrong)
		}
	}()
	eventually(p.t, 30*time.Second, "the balances are right", func() bool {
		wrong = nil
		for region, s := range map[string]*shop{"east": p.east, "west": p.west} {
			var got struct{ Balances map[string]int64 }
			_, text := s.raw("GET", "/balances", "")
			noError(p.t, json.Unmarshal([]byte(text), &got))
			for name, amount := range want {
				if got.Balances[name] != amount {
					wrong = append(wrong, fmt.Sprintf("%s has %d in %s, want %d", name, got.Balances[name], region, amount))
				}
			}
		}
		return len(wrong) == 0
	})
}

func (p *paymentRegions) awaitBook(merchant string, want int64) {
	p.t.Helper()
	eventually(p.t, time.Minute, fmt.Sprint("the book of ", merchant, " has ", want), func() bool {
		_, text := p.west.raw("GET", "/gateway/state", "")
		return strings.Contains(text, fmt.Sprintf(`"merchant":{"CNY":%d}`, want))
	})
}

func paymentPath(merchant, orderNo string) string {
	return "/v1/payments/" + payment.PaymentID(merchant, orderNo)
}

// Each request times out once in east and then succeeds, unreplicated. West knows neither attempt when it is repeated.
func TestARetriedRequestCountsOnceAcrossAFailover(t *testing.T) {
	t.Parallel()
	stores := map[string][]string{"east": {"--embedded", "--data-dir", t.TempDir(), "--timeout-to-fail", "4s"}}
	a := newPaymentRegions(t, deployOn(t, regionNames, nil, stores, nil, func(*deployment) {}))
	e := a.accounts.staying[1]
	a.openAll(10_000, 100, e)
	for _, no := range []string{"refunded", "reversed"} {
		a.east.final("POST", "/v1/payments", purchase(no, e, e, 1000, 1), 200)
	}
	a.counted(2000, 0, 2, 20)
	requests := []struct {
		path   string
		body   m
		status int
	}{
		{"/accounts/deposits", m{"kind": "buyer", "id": e, "deposit_no": "d", "amount": 500}, 204},
		{paymentPath(e, "refunded") + "/refunds", m{"refund_no": "r", "amount": 400}, 200},
		{"/v1/payments", purchase("paid", e, e, 100, 1), 200},
		{"/v1/orders", m{"merchant": e, "order_no": "reserved", "items": []m{{"sku": e, "n": 5}}, "ttl_seconds": 3600}, 200},
		{"/v1/reversals", m{"merchant": e, "order_no": "reversed", "reversal_no": "v"}, 200},
	}
	sendAll := func(s *shop) {
		var all sync.WaitGroup
		for _, r := range requests {
			all.Go(func() {
				if got := s.retry("POST", r.path, r.body); got.status != r.status {
					t.Errorf("%s: %+v", r.path, got)
				}
			})
		}
		all.Wait()
	}
	a.broker["east"].kill()
	a.failCalls("east", "NEW.gid LIKE '%-0' AND NEW.branch_id = '2' AND NEW.state = 'pending'")
	sendAll(a.east)
	a.failCalls("east", "")
	a.killEast()

	a.failOverEast("block", strconv.Itoa(slot.Of(e)))
	a.west.final("POST", requests[0].path, requests[0].body, 204)
	a.region(0, "now enforces", "at-risk", "east", "--at-risk", "allow", "--confirm-region", "east", "--reason", "test")
	sendAll(a.west)
	want := map[string]int64{"buyer " + e: 10_000 - 2100 + 500 + 1400, "merchant " + e: 700, "article " + e: 92}

	a.reviveEast()
	a.region(0, "east is current", "recover", "east", "--reason", "test", "--no-failback")
	a.awaitBalances(want)
	a.counted(2100, 1400, 3, 21)
	a.awaitBook(e, 700)
}

// East acknowledges three payments and a reservation whose confirms have not all reached west, and then loses its disks.
func TestARebuiltRequestIsPostedWhollyOrListed(t *testing.T) {
	t.Parallel()
	a := newPaymentRegions(t, newDeployment(t))
	e, w := a.accounts.staying[1], a.accounts.west[1]
	a.openAll(10_000, 100, e, w)
	tag, _, _ := strings.Cut(a.east.final("POST", "/v1/payments", purchase("kept", e, w, 100, 1), 200).Gid, "}")
	a.counted(100, 0, 1, 1)
	a.broker["east"].kill()
	confirms := "NEW.gid LIKE '" + tag + "}%' AND NEW.state = 'posted'"
	pay := func(no string, amount int) string {
		return a.east.final("POST", "/v1/payments", purchase(no, e, w, amount, 1), 200, "Prefer", "wait=1").Gid
	}
	a.failCalls("west", confirms+" AND NEW.branch_id <> '1'")
	proven := pay("proven", 300)
	eventually(t, time.Minute, "the order has logged the commit", func() bool {
		_, text := a.west.raw("GET", "/state", "")
		return strings.Contains(text, `"open":2`)
	})
	a.failCalls("west", confirms)
	resolved, aborted := pay("resolved", 500), pay("aborted", 700)
	reservation := m{"merchant": e, "order_no": "reserved", "items": []m{{"sku": w, "n": 5}}, "ttl_seconds": 3600}
	a.east.final("POST", "/v1/orders", reservation, 200)
	a.killEast()
	a.failCalls("west", "")

	a.failOverEast("block", "0-1023")
	var doubts []string
	eventually(t, time.Minute, "three transactions are in doubt", func() bool {
		doubts = a.inDoubt("west")
		return len(doubts) == 3 && !slices.Contains(doubts, proven)
	})
	for _, gid := range doubts {
		a.resolve(gid, map[bool]string{true: "abort", false: "commit"}[gid == aborted])
	}
	a.region(0, "now enforces", "at-risk", "east", "--at-risk", "allow", "--confirm-region", "east", "--reason", "test")
	eventually(t, time.Minute, "the payments without a debit are listed", func() bool {
		_, text := a.west.raw("GET", "/state", "")
		return strings.Contains(text, "replay transaction "+proven) && strings.Contains(text, "replay transaction "+resolved) && strings.Contains(text, aborted+" was aborted")
	})
	a.west.must("POST", paymentPath(w, "proven")+"/refunds", m{"refund_no": "r", "amount": 300}, 503, "Prefer", "wait=1")
	a.west.must("POST", "/v1/payments", purchase("aborted", e, w, 700, 1), 503)

	a.region(0, "now enforces", "at-risk", "east", "--at-risk", "block", "--reason", "test")
	a.wipe("east")
	noError(t, os.RemoveAll(a.paymentsDir("east")))
	a.reviveEast()
	recovery := []string{"region", "recover", "east", "--reason", "test", "--no-failback", "--disks-lost", "--confirm-region", "east", "--context", a.file}
	out := runCLI(t, 1, "send its original request again", recovery...)
	wantInOrder(t, out, "replayed "+proven, "lifting the at-risk policy")
	wantInOrder(t, out, "replayed "+resolved, "lifting the at-risk policy")
	wantInOrder(t, out, "lifting the at-risk policy", "has its branch stock/reserve of 5")
	a.awaitBalances(map[string]int64{"buyer " + e: 9100, "merchant " + w: 900})
	if got := a.west.final("GET", paymentPath(w, "aborted"), nil, 200); got.State != "refused" {
		t.Errorf("the aborted payment: %+v", got)
	}

	a.west.final("POST", "/v1/orders", reservation, 200)
	a.west.final("POST", "/v1/payments", purchase("aborted", e, w, 700, 1), 200)
	a.west.final("POST", paymentPath(w, "proven")+"/refunds", m{"refund_no": "r", "amount": 300}, 200)
	a.awaitBalances(map[string]int64{"buyer " + e: 8700, "merchant " + w: 1300, "article " + w: 91})
	runCLI(t, 0, "east is current", recovery...)
	a.counted(1600, 300, 4, 16)
	a.awaitBook(w, 1300)
}

// East stays down. West has posted all of its branches of one payment, only the order's of another, and none of a third.
func TestSettlingReplaysTheLostPaymentsBeforeThePolicyEnds(t *testing.T) {
	t.Parallel()
	p := newPaymentRegions(t, newDeployment(t))
	w := p.accounts.west[1]
	p.openAll(0, 100, w)
	p.awaitReplicated("east")
	p.broker["east"].kill()
	p.east.final("POST", "/v1/payments", purchase("confirmed", p.buyer, w, 100, 1), 200)
	p.failCalls("west", "NEW.state = 'posted' AND NEW.branch_id IN ('3', '4')")
	p.east.final("POST", "/v1/payments", purchase("rebuilt", p.buyer, w, 300, 1), 200, "Prefer", "wait=1")
	p.failCalls("west", "NEW.state = 'posted'")
	undecided := p.east.final("POST", "/v1/payments", purchase("undecided", p.buyer, w, 500, 1), 200, "Prefer", "wait=1").Gid
	p.lose("east")
	p.failCalls("west", "")
	p.failOver("east", "west")
	settle := []string{"settle", "--from", "east", "--confirm-region", "east", "--why", "test", "--require-posted"}
	p.region(1, undecided+" is in doubt", settle...)
	p.awaitSpent(400, "west")
	p.resolve(undecided, "commit")
	p.region(0, "replayed "+undecided, settle...)
	p.awaitSpent(900, "west")
}

// West has only the buyer's credit of a refund when east loses its disks. The refund's repeat then times out.
func TestALostRefundWhoseRepeatAbortsIsSettled(t *testing.T) {
	t.Parallel()
	stores := map[string][]string{"west": {"--embedded", "--data-dir", t.TempDir(), "--timeout-to-fail", "4s"}}
	a := newPaymentRegions(t, deployOn(t, regionNames, nil, stores, nil, func(*deployment) {}))
	e, w := a.accounts.staying[1], a.accounts.west[1]
	a.openAll(10_000, 100, e, w)
	a.west.final("POST", "/v1/payments", purchase("1", w, e, 1000, 1), 200)
	a.counted(1000, 0, 1, 10)
	a.awaitBook(e, 1000)
	a.broker["east"].kill()
	refunds, refund := paymentPath(e, "1")+"/refunds", m{"refund_no": "r", "amount": 400}
	gid := a.east.final("POST", refunds, refund, 200).Gid
	a.killEast()
	a.failOverEast("block", "0-1023")
	a.wipe("east")
	noError(t, os.RemoveAll(a.paymentsDir("east")))
	a.reviveEast()
	recovery := []string{"region", "recover", "east", "--reason", "test", "--no-failback", "--disks-lost", "--confirm-region", "east", "--context", a.file}
	runCLI(t, 1, "has received a refund of 400", recovery...)

	a.failCalls("west", "NEW.gid = '"+gid+"' AND NEW.branch_id = '2' AND NEW.state = 'pending'")
	eventually(t, time.Minute, "the repeat has aborted", func() bool {
		_, text := a.west.raw("POST", refunds, `{"refund_no":"r","amount":400}`)
		return strings.Contains(text, "lockstep region divergence post --gid")
	})
	a.failCalls("west", "")
	a.west.must("POST", refunds, m{"refund_no": "other", "amount": 1000}, 503)

	a.region(0, gid, "divergence", "post", "--gid", gid, "--reason", "test")
	a.west.final("POST", refunds, refund, 200)
	a.west.final("POST", refunds, m{"refund_no": "rest", "amount": 600}, 200)
	a.awaitBalances(map[string]int64{"buyer " + w: 10_000, "merchant " + e: 0})
	runCLI(t, 0, "east is current", recovery...)
	a.counted(1000, 1000, 1, 10)

	// The settlement is in no event, so the recovery must copy it into another rebuilt journal.
	a.killEast()
	a.wipe("east")
	a.reviveEast()
	runCLI(t, 0, "east is current", recovery...)
	if listed := a.coord["east"].cli("tx", "list", "--status", "committed"); !strings.Contains(listed, gid) {
		t.Errorf("east does not list %s as committed:\n%s", gid, listed)
	}
}
