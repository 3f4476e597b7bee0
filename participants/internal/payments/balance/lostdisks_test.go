package balance

import (
	"context"
	"maps"
	"math"
	"strings"
	"sync"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/api/apipb"
	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/core"
	"github.com/lockstep-tx/lockstep/participants/payment"
	"github.com/lockstep-tx/lockstep/participants/replicated"
)

// The exploration in package core has found these cases.

func TestARequestFromBeforeTheFailoverDoesNotTrustAnOperatorsAbort(t *testing.T) {
	f := newFixture(t)
	f.inject = func(e core.Event) fault { // The failover happens after the request has read its accounts.
		if e.Attempt > 0 {
			return noFault
		}
		f.whileRecovering()
		return operatorAborts
	}
	f.want("POST /accounts/deposits", deposit500, 503, "an operator has aborted")
	f.want("GET /balances", "", 200, `"buyer ann":1000`)
}

// withPaidOrder returns two regions that both have a payment of 300.
func withPaidOrder(t *testing.T) (failed, survivor *fixture) {
	failed, survivor = newFixture(t), newFixture(t)
	for _, region := range []*fixture{failed, survivor} {
		region.want(pay, order("1", "ann", 300), 200, "")
	}
	return failed, survivor
}

func TestARefundWithOnlyAReceiptIsPaidByItsRepeat(t *testing.T) {
	failed, f := withPaidOrder(t)
	failed.want(refunds("1"), refundBody("r", 100), 200, "")
	must(t, f.call(failed.commits[len(failed.commits)-1], branch.OpApply))
	f.want("GET"+strings.TrimPrefix(refunds("1"), "POST"), "", 200, `"state":"processing"`)
	f.want(refunds("1"), refundBody("r", 99), 409, "duplicate_refund")
	f.onFirstAttempts(operatorAborts)
	f.twice(refunds("1"), refundBody("r", 100), 200, `"state":"paid"`)
	f.counted(300, 100, 9)
}

func TestAnAcceptedRefundThatReachedOnlyTheBuyerPassesAReversal(t *testing.T) {
	failed, f := withPaidOrder(t)
	failed.onPayments(stall, 1)
	before := len(failed.commits)
	failed.want(refunds("1"), refundBody("r", 100), 202, "processing")
	failed.want(reverse, reversal("1", "v"), 202, "processing")
	for _, tx := range failed.commits[before:] {
		must(t, f.call(tx, branch.OpApply))
	}
	before = len(failed.commits)
	failed.want(refunds("1"), refundBody("r", 100), 200, "")
	lost := failed.commits[before]
	lost.Branches = lost.Branches[2:]
	must(t, f.call(lost, branch.OpApply))

	f.want(refunds("1"), refundBody("r", 100), 200, `"state":"paid"`)
	f.want(reverse, reversal("1", "v"), 200, `"amount":200`)
	f.counted(300, 300, 9)
}

// The merchant's slot was replicated further than the buyer's.
func TestAPaymentWhoseReversalSurvivedItCanBeRepeated(t *testing.T) {
	failed, f := newFixture(t), newFixture(t)
	failed.want(pay, order("1", "ann", 300), 200, "")
	before := len(failed.commits)
	failed.want(reverse, reversal("1", "v"), 200, "")
	for _, tx := range failed.commits[before:] {
		must(t, f.call(tx, branch.OpApply))
	}
	f.want("GET /state", "", 200, "buyers received 300")
	f.twice(pay, order("1", "ann", 300), 409, "/problems/reversed")
	f.counted(300, 300, 9)
}

// withOnlyTheCredit leaves f with only the buyer's credit of the refund r of 100, and returns that refund's gid.
func withOnlyTheCredit(failed, f *fixture) string {
	before := len(failed.commits)
	failed.want(refunds("1"), refundBody("r", 100), 200, "")
	lost := failed.commits[before]
	lost.Branches = lost.Branches[2:]
	must(f.t, f.call(lost, branch.OpApply))
	return lost.Gid
}

func (f *fixture) setPhase(gid string, phase apipb.Phase, reason string) {
	f.states[gid] = client.State{Transaction: &apipb.Transaction{Gid: gid, Phase: phase, Reason: reason}}
}

// The credit refuses its cancel, so a repeat that has timed out stays aborting.
func TestAnUncommittedRepeatDoesNotExplainALostRefund(t *testing.T) {
	for _, phase := range []apipb.Phase{apipb.Phase_PHASE_ABORTING, apipb.Phase_PHASE_RUNNING} {
		failed, f := withPaidOrder(t)
		gid := withOnlyTheCredit(failed, f)
		f.setPhase(gid, phase, "")
		f.want(refunds("1"), refundBody("other", 300), 503, gid)
		f.want(reverse, reversal("1", "v"), 503, gid)
		f.want("GET /state", "", 200, "buyer ann has received a refund of 100")
	}
}

func TestACreditedRefundIsNeitherRetriedNorRefused(t *testing.T) {
	for _, reason := range []string{"Timeout after 35 seconds", "operator: ticket 1", "reason=account_frozen;"} {
		failed, f := withPaidOrder(t)
		f.setPhase(withOnlyTheCredit(failed, f), apipb.Phase_PHASE_ABORTED, reason)
		f.twice(refunds("1"), refundBody("r", 100), 503, "has received this refund")
		f.want("GET /balances", "", 200, `"buyer ann":800`)
	}
}

// withOnlyTheRefund returns a region that has the refund r of 100, but not its payment of 300.
func withOnlyTheRefund(t *testing.T) *fixture {
	failed, f := newFixture(t), newFixture(t)
	failed.want(pay, order("1", "ann", 300), 200, "")
	before := len(failed.commits)
	failed.want(refunds("1"), refundBody("r", 100), 200, "")
	for _, tx := range failed.commits[before:] {
		must(t, f.call(tx, branch.OpApply))
	}
	return f
}

func TestARefundCountsForALaterAttemptOfItsLostPayment(t *testing.T) {
	f := withOnlyTheRefund(t)
	f.onFirstAttempts(timeOut)
	f.want(pay, order("1", "ann", 300), 200, `"state":"paid"`)
	f.inject = nil
	f.want(refunds("1"), refundBody("all", 300), 422, "refund_exceeds_payment")
	f.twice(refunds("1"), refundBody("r", 100), 200, `"state":"paid"`)
	f.want(reverse, reversal("1", "v"), 200, `"amount":200`)
	f.counted(300, 300, 9)

	id := core.OrderID("shop", "1")
	view, err := f.service.load(t.Context(), id)
	must(t, err)
	booked := map[string]int64{}
	for _, e := range view[id].Entries() {
		booked[e.RefundNo] += e.Amount
	}
	if want := map[string]int64{"": 300, "r": 100, "v": 200}; !maps.Equal(booked, want) {
		t.Errorf("the entries by refund number are %v, want %v", booked, want)
	}
}

func TestAReversalDoesNotRefuseALaterAttemptOfARefundedPayment(t *testing.T) {
	f := withOnlyTheRefund(t)
	f.want(reverse, reversal("1", "v"), 200, "")
	f.onFirstAttempts(timeOut)
	f.want(pay, order("1", "ann", 300), 409, "/problems/reversed") // The attempt is posted, but the merchant must not ship.
	f.inject = nil
	f.want(reverse, reversal("1", "v"), 200, `"amount":200`)
	f.counted(300, 300, 9)
}

func TestARefundWithoutItsPaymentIsListedAndStopsOthers(t *testing.T) {
	f := withOnlyTheRefund(t)
	fault := payment.PaymentID("shop", "1") + " has refund r of 100 minor units of CNY to buyer ann, but not its payment"
	f.want("GET /state", "", 200, fault)
	f.want(pay, order("1", "ann", 250), 200, "")
	f.want(refunds("1"), refundBody("all", 250), 503, "but not its payment")
	f.want("GET /state", "", 200, fault)

	f.want(pay, order("1", "ann", 300), 200, "")
	f.settle()
	f.want(refunds("1"), refundBody("rest", 200), 200, "")
	f.counted(550, 550, 9)
}

// afterLookUp is a coordinator that calls then after each look-up.
type afterLookUp struct {
	*fixture
	then func()
}

func (c afterLookUp) Get(ctx context.Context, gid string) (client.State, error) {
	defer c.then()
	return c.fixture.Get(ctx, gid)
}

func TestACommitThatTheRecoveryLogsDuringARequestIsNotRefused(t *testing.T) {
	for route, body := range map[string]string{refunds("1"): refundBody("r", 100), pay: order("2", "ann", 100)} {
		failed, f := withPaidOrder(t)
		before := len(failed.commits)
		failed.want(route, body, 200, "")
		commit := failed.commits[before]
		f.setPhase(commit.Gid, apipb.Phase_PHASE_ABORTED, "operator: ticket 1")
		f.service.coordinator = afterLookUp{f, sync.OnceFunc(func() { // The recovery ends once the request has seen the abort.
			must(t, f.call(commit, branch.OpApply))
			f.states[commit.Gid], f.bodies[commit.Gid] = failed.states[commit.Gid], failed.bodies[commit.Gid]
		})}
		f.twice(route, body, 200, `"state":"paid"`)
	}
}

// withOnlyTheReceipt returns a region that has only the receipt of the refund r of 100, and that refund's gid.
func withOnlyTheReceipt(t *testing.T) (f *fixture, gid string) {
	failed, f := withPaidOrder(t)
	before := len(failed.commits)
	failed.want(refunds("1"), refundBody("r", 100), 200, "")
	must(t, f.call(failed.commits[before+1], branch.OpApply))
	return f, failed.commits[before].Gid
}

func TestARefundWithOnlyAReceiptIsListedUntilItsRepeat(t *testing.T) {
	f, gid := withOnlyTheReceipt(t)
	f.want("GET /state", "", 200, "refund r of "+payment.PaymentID("shop", "1")+" was acknowledged as paid, but this region has no commit of its transaction "+gid)
	f.want(refunds("1"), refundBody("r", 100), 200, "")
	f.counted(300, 100, 9)
}

// Release c314f9d takes the receipt for the refund, and refuses every attempt.
func TestAnOlderHomesRefusalOfALostRefundIsNotStored(t *testing.T) {
	f, _ := withOnlyTheReceipt(t)
	f.onPayments(refusesAsDuplicate, math.MaxInt)
	for range core.MaxAttempts + 1 {
		f.want(refunds("1"), refundBody("r", 100), 503, "upgrade")
	}
	f.inject = nil
	f.twice(refunds("1"), refundBody("r", 100), 200, `"state":"paid"`)
	f.counted(300, 100, 9)
}

// The other refund was checked before the failover, or admitted by the policy allow.
func TestACreditedRefundIsLoggedAfterAnotherHasTakenTheRest(t *testing.T) {
	for number, fault := range map[string]string{"all": "exceed the payment by 100 minor units of CNY", "r": "was paid twice"} {
		failed, f := withPaidOrder(t)
		f.want(refunds("1"), refundBody(number, 300), 200, "")
		f.want(pay, order("2", "ann", 50), 200, "")
		withOnlyTheCredit(failed, f)
		f.want(refunds("2"), refundBody("s", 50), 503, "repeat that refund")

		f.twice(refunds("1"), refundBody("r", 100), 200, `"state":"paid"`)
		f.want("GET /state", "", 200, fault)
		f.want(refunds("1"), refundBody("more", 1), 422, "refund_exceeds_payment")
		f.want(refunds("2"), refundBody("s", 50), 200, "")
		f.want("GET /balances", "", 200, `"buyer ann":1100`)
		f.want("GET /balances", "", 200, `"merchant shop":-100`)
	}
}

// An older release ran later attempts with regional durability, so a region can lose one.
func TestTheRepeatOfALostRefundUsesTheCreditedAttempt(t *testing.T) {
	failed, f := withPaidOrder(t)
	failed.onFirstAttempts(timeOut)
	withOnlyTheCredit(failed, f)
	f.twice(refunds("1"), refundBody("r", 100), 200, `"state":"paid"`)
	f.counted(300, 100, 9)
}

func TestALostPaymentIsRepeatedFromItsRefund(t *testing.T) {
	failed, f := newFixture(t), newFixture(t)
	failed.format, f.format = core.ExtendedFormat, core.ExtendedFormat
	failed.want(pay, order("1", "ann", 300), 200, "")
	before := len(failed.commits)
	failed.want(refunds("1"), refundBody("r", 100), 200, "")
	for _, tx := range failed.commits[before:] {
		must(t, f.call(tx, branch.OpApply))
	}
	f.want("POST /accounts/status", `{"kind":"buyer","id":"ann","status":"frozen"}`, 204, "")
	f.settle()
	f.counted(300, 100, 9)
	f.twice(pay, order("1", "ann", 300), 200, `"refunded":100`)
}

func TestARefundedPaymentIsNotRefusedBecauseItsBuyerHasSpentTheMoney(t *testing.T) {
	f := withOnlyTheRefund(t)
	f.want(pay, order("2", "ann", 1100), 200, "")
	f.twice(pay, order("1", "ann", 300), 200, `"state":"paid"`)
	f.want("GET /state", "", 200, `"faults":["buyer ann is overdrawn: -300 minor units of CNY available, 0 reserved"]`)
	found, err := f.service.invariants(t.Context(), func(string) bool { return true })
	if got := found.Violations["buyer:{ann}"]; err != nil || got != "buyer ann is overdrawn: -300 available, 0 reserved" {
		t.Errorf("a drift scan gets %q, which regions on earlier releases do not report: %v", got, err)
	}
	f.want(pay, order("3", "ann", 1), 422, "insufficient_funds")
}

func TestACreditedRefundIsLoggedAfterItsPaymentHasCommittedUnderAnotherGid(t *testing.T) {
	failed, f := newFixture(t), newFixture(t)
	failed.want(pay, order("1", "ann", 300), 200, "")
	withOnlyTheCredit(failed, f)
	f.onFirstAttempts(timeOut)
	f.want(pay, order("1", "ann", 300), 200, `"state":"paid"`)
	f.inject = nil
	f.twice(refunds("1"), refundBody("r", 100), 200, `"state":"paid"`)
	f.counted(300, 100, 9)
}

// A copy of the repeat holds the order, and then meets a conflict. A further attempt would credit the buyer again.
func TestAnOpenRepeatOfACreditedRefundDoesNotHideTheCredit(t *testing.T) {
	failed, f := withPaidOrder(t)
	gid := withOnlyTheCredit(failed, f)
	f.onPayments(stall, 1)
	f.want(refunds("1"), refundBody("r", 100), 202, "processing")
	open := failed.commits[len(failed.commits)-2]
	open.Branches = open.Branches[:2]
	f.service.coordinator = beforeExecute{f, sync.OnceFunc(func() {
		must(t, f.call(open, barrier.OpCancel))
		f.setPhase(gid, apipb.Phase_PHASE_ABORTED, "reason=busy;")
	})}
	f.want(refunds("1"), refundBody("r", 100), 503, "has received this refund")
	f.want("GET /balances", "", 200, `"buyer ann":800`)
}

type beforeExecute struct {
	*fixture
	first func()
}

func (c beforeExecute) Execute(ctx context.Context, tx client.Tx, until client.Until) (client.State, error) {
	c.first()
	return c.fixture.Execute(ctx, tx, until)
}

func TestOrdinaryRefundsFollowAReversalWhoseRefundWasRefused(t *testing.T) {
	f := newFixture(t)
	f.want(pay, order("1", "ann", 1000), 200, "")
	closeBuyer := core.Event{Operation: core.Operation{Account: core.AccountID(core.KindBuyer, "", "ann"), Status: core.StatusClosed}}.Transaction("payments")
	f.service.coordinator = beforeExecute{f, sync.OnceFunc(func() { must(t, f.call(closeBuyer, branch.OpApply)) })}
	f.want(reverse, reversal("1", "v"), 422, "account_closed")
	f.want("POST /accounts/status", `{"kind":"buyer","id":"ann","status":"open"}`, 204, "")
	f.want(refunds("1"), refundBody("more", 1001), 422, "refund_exceeds_payment")
	f.twice(refunds("1"), refundBody("r", 1000), 200, `"state":"paid"`)
	f.want(reverse, reversal("1", "v"), 200, payment.ReversalDone)
	f.counted(1000, 1000, 9)
}

// An abort cancels every branch, and a debit that has survived refuses its cancel.
func TestALostPaymentWhoseDebitSurvivedGetsNoFurtherAttempt(t *testing.T) {
	failed, f := newFixture(t), newFixture(t)
	before := len(failed.commits)
	failed.want(pay, order("1", "ann", 300), 200, "")
	debit := failed.commits[before]
	debit.Branches = debit.Branches[1:2]
	must(t, f.call(debit, branch.OpApply))
	f.setPhase(debit.Gid, apipb.Phase_PHASE_ABORTING, "reason=busy;")
	f.want(pay, order("1", "ann", 300), 503, "still in progress", noWait)
	f.want("GET /balances", "", 200, `"buyer ann":700`)
}

func TestARefundedPaymentIsNotRefusedAfterManyAborts(t *testing.T) {
	f := withOnlyTheRefund(t)
	f.onPayments(timeOut, math.MaxInt)
	for range core.MaxAttempts + 1 {
		f.want(pay, order("1", "ann", 300), 503, "", noWait)
	}
	f.inject = nil
	f.want(pay, order("1", "ann", 300), 200, `"state":"paid"`)
	f.counted(300, 100, 9)
}

// recording is a coordinator that keeps each request.
type recording struct {
	*fixture
	sent *[]client.Tx
}

func (c recording) Execute(ctx context.Context, tx client.Tx, until client.Until) (client.State, error) {
	*c.sent = append(*c.sent, tx)
	return c.fixture.Execute(ctx, tx, until)
}

func TestNoFailoverChangesTheAnswerOfAWithdrawal(t *testing.T) {
	f := newFixture(t)
	f.format, f.slotEpoch = core.ExtendedFormat, 1
	for name, b := range core.ChannelBranches {
		replicated.Handle(f.service.accounts, name, b)
	}
	var sent []client.Tx
	f.service.coordinator = recording{f, &sent}
	f.want("POST /accounts/withdrawals", `{"kind":"buyer","id":"ann","withdrawal_no":"1","amount":1001}`, 422, "insufficient_funds")
	if len(sent) != 2 {
		t.Fatalf("%d transactions, want an attempt and its receipt", len(sent))
	}
	if sent[0].Labels["lockstep.epoch"] == "" {
		t.Error("the attempt can start after a failover that its checks have not seen")
	}
	if sent[1].Options.Durability != client.Global {
		t.Error("a region can lose the refusal")
	}
}
