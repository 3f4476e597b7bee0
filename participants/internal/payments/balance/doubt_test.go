package balance

import (
	"context"
	"testing"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
)

// doubting reports every transaction that has not been executed here as in doubt.
type doubting struct{ *fixture }

func (d doubting) Get(ctx context.Context, gid string) (client.State, error) {
	state, err := d.fixture.Get(ctx, gid)
	if status.Code(err) != codes.NotFound {
		return state, err
	}
	doubt, err := status.New(codes.Unavailable, "in doubt").WithDetails(&errdetails.ErrorInfo{Reason: client.ReasonInDoubt})
	must(d.t, err)
	return state, doubt.Err()
}

func TestALaterAttemptInDoubtIsRepeated(t *testing.T) {
	f := newFixture(t)
	f.service.coordinator = doubting{f}
	f.onPayments(timeOut, 1)
	f.want(pay, `{"merchant":"shop","order_no":"1","buyer":"ann","amount":100,"items":[{"sku":"book","n":1}]}`, 200, `"paid"`)
	f.counted(100, 0, 9)
}
