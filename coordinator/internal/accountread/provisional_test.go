package accountread

import (
	"context"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/api/apipb"
	"github.com/lockstep-tx/lockstep/region/slot"
)

func TestAValueIsConfirmedOrMarkedProvisional(t *testing.T) {
	for _, test := range []struct {
		asks, strict, hearsArbiter bool
	}{{true, true, true}, {false, true, true}, {true, false, true}, {true, true, false}} {
		s, confirmed := soleRegion(t, slot.Owner{Status: slot.Active}, ""), false
		s.Owners()[slot.Of("order")].Strict = test.strict
		s.ConfirmOwners = func(context.Context, *slot.Map, ...int) error { confirmed = true; return nil }
		s.Heard = func() int64 {
			if test.hearsArbiter {
				return time.Now().UnixMilli()
			}
			return 0
		}
		reply, err := s.Read(t.Context(), &apipb.ReadRequest{Participant: "wallet", Accounts: []string{"order"}, Provisional: test.asks})
		if want := test.asks && test.strict && test.hearsArbiter; err != nil || reply.Values[0].Provisional != want || confirmed == want {
			t.Errorf("%+v: %v, %v; confirmed: %v", test, reply, err, confirmed)
		}
	}
}
