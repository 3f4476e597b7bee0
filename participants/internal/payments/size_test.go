package payments

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/gateway"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
)

// checkSize gives the fake coordinators the real one's limit.
func checkSize(tx client.Tx) error {
	if tx.Options.Durability != client.Global {
		return nil
	}
	size := 0
	for _, b := range tx.Branches {
		size += len(b.ID+b.Account+b.Try+b.Confirm+b.Cancel) + len(b.Payload)
	}
	if size > 48<<10 { // txn.GlobalBytesMax
		return status.Errorf(codes.InvalidArgument, "the branches have %d bytes", size)
	}
	return nil
}

func TestABacklogIsBookedInSeveralBatches(t *testing.T) {
	f := newJoined(t)
	for n := range 80 {
		f.private(pay, fromBalance(fmt.Sprint(strings.Repeat("<", 60), n), 100, ""), 200, "paid")
	}
	f.booked(sums{"buyers": -8000, "fees": 80, "merchant": 7920})
}

func TestEveryAcceptedRefundCanFinish(t *testing.T) {
	for name, c := range map[string]struct {
		prefix string
		least  int
	}{"short numbers": {"refund-2026-12-", 50}, "escaped numbers": {strings.Repeat("<", 60), 20}} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.want(pay, card("1", 100_000, ""), 200, "paid")
			f.losing(map[string]loss{"cheap refund": notSent})
			accepted := 0
			for f.send(on("1", "refunds"), fmt.Sprintf(`{"refund_no":"%s%d","amount":1000}`, c.prefix, accepted)).Code == http.StatusAccepted {
				accepted++
			}
			f.losing(nil)
			for range 5 {
				f.after(time.Minute)
			}
			equal(t, "refunds", f.balanced().Refunds, map[gateway.State]int{gateway.Refunded: accepted})
			if accepted < c.least {
				t.Errorf("only %d refunds were accepted", accepted)
			}
		})
	}
}

func TestOversizedSettingsAreRefusedWithTheLimit(t *testing.T) {
	f := newFixture(t)
	list := store.Encode(slices.Repeat([]string{"13800000000"}, 4000))
	f.operator("PUT /settings", `{"zone":"UTC","channels":{"cheap":{"currencies":["CNY"]}},"lists":{"blocked":`+string(list)+`}}`, 400, "the limit is 49152")
}
