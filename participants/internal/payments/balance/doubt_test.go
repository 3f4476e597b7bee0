package balance

import (
	"context"
	"testing"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/core"
)

// doubting reports every transaction that has not been executed here as in doubt.
type doubting struct{ *fixture }

func (d doubting) Get(ctx context.Context, gid string) (client.State, error) {
	state, err := d.fixture.Get(ctx, gid)
	if status.Code(err) != codes.NotFound {
		return state, err
	}
	return state, inDoubt(d.t)
}

func inDoubt(tb testing.TB) error {
	doubt, err := status.New(codes.Unavailable, "in doubt").WithDetails(&errdetails.ErrorInfo{Reason: client.ReasonInDoubt})
	must(tb, err)
	return doubt.Err()
}

func TestALaterAttemptInDoubtIsRepeated(t *testing.T) {
	f := newFixture(t)
	f.service.coordinator = doubting{f}
	f.onPayments(timeOut, 1)
	f.want(pay, `{"merchant":"shop","order_no":"1","buyer":"ann","amount":100,"items":[{"sku":"book","n":1}]}`, 200, `"paid"`)
	f.counted(100, 0, 9)
}

func TestOnlyRequestsThatAwaitARecoveryAreReportedAsWaiting(t *testing.T) {
	f := newFixture(t)
	f.format, f.slotEpoch = core.ExtendedFormat, 1
	f.onPayments(loseAnswer, 1)
	f.want(pay, order("1", "ann", 100), 503, "gave no outcome")
	f.edit = func(v *client.AccountValue) { v.FailedRegion, v.Blocked = "west", true }
	f.want(pay, order("2", "ann", 100), 503, "blocked by the at-risk policy")
	f.want("POST /accounts/withdrawals", `{"kind":"buyer","id":"ann","withdrawal_no":"w","amount":5}`, 503, "recovered")
	f.want("POST /lockstep/health", "", 200, `"failed":1,`)
	f.want("POST /lockstep/health", "", 200, `"waiting":2`)
}

// unrecovered reports every transaction as in doubt.
type unrecovered struct{ *fixture }

func (u unrecovered) Get(context.Context, string) (client.State, error) {
	return client.State{}, inDoubt(u.t)
}

func (u unrecovered) Execute(context.Context, client.Tx, client.Until) (client.State, error) {
	return client.State{}, inDoubt(u.t)
}

func TestAnOrderThatAwaitsARecoveryDoesNotFailTheBackgroundJob(t *testing.T) {
	f := newFixture(t)
	f.onPayments(stall, 1)
	f.want(pay, order("1", "ann", 100), 202, "processing")
	f.service.coordinator = unrecovered{f}
	id := core.OrderID("shop", "1")
	if err := f.service.settleOrder(t.Context(), id); !core.AwaitsRecovery(err) {
		t.Fatalf("the order does not wait: %v", err)
	}
	if due, err := f.service.settleOnce(t.Context(), map[string]bool{id: true}); err != nil || !due[id] {
		t.Errorf("due: %v, error: %v", due, err)
	}

	f.service.coordinator = f
	f.settle()
	f.counted(100, 0, 9)
}

func TestARefundOfAnUnpostedDebitIsReportedAsWaiting(t *testing.T) {
	f, _ := partlyLost(t, 0)
	f.want(refunds("1"), refundBody("r", 300), 503, "is not posted")
	f.want("POST /lockstep/health", "", 200, `"waiting":1`)
}

// unreachable fails every transaction without a statement about its outcome.
type unreachable struct{ *fixture }

func (unreachable) Execute(context.Context, client.Tx, client.Until) (client.State, error) {
	return client.State{}, status.Error(codes.Unavailable, "connection refused")
}

func TestAFailedCompletionIsNotBlamedOnTheAtRiskPolicy(t *testing.T) {
	f := newFixture(t)
	f.want(pay, order("1", "ann", 300), 200, `"state":"paid"`)
	f.edit = func(v *client.AccountValue) { v.FailedRegion, v.Blocked = "west", true }

	f.service.coordinator = unrecovered{f}
	f.want(refunds("1"), refundBody("r", 300), 503, "the payment is not posted to")
	f.want("POST /lockstep/health", "", 200, `"waiting":1`)

	f.service.coordinator = unreachable{f}
	f.want(refunds("1"), refundBody("r", 300), 503, "gave no outcome")
	f.want("POST /lockstep/health", "", 200, `"failed":1,`)
	f.want("POST /lockstep/health", "", 200, `"waiting":1`)
}
