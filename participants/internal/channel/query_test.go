package channel_test

import (
	"errors"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/internal/channel"
	"github.com/lockstep-tx/lockstep/participants/internal/channel/simulator"
	"github.com/lockstep-tx/lockstep/participants/payment"
)

func TestReconciliationCanAskAWallet(t *testing.T) {
	forKinds(t, kinds, func(f *fixture) {
		f.pay(f.order("o1"))
		for id, want := range map[string]payment.ChannelState{"o1": payment.ChannelPaid, payment.PaymentID("m", "1"): payment.ChannelUnpaid} {
			var wantErr error
			if f.kind == channel.Card {
				want, wantErr = "", errors.ErrUnsupported
			}
			if got, err := payment.QueryChannel(f.Context(), f.file, "main", id); got != want || !errors.Is(err, wantErr) {
				f.Errorf("%s is %q, %v; want %q", id, got, err, want)
			}
		}
		f.sim.SetFaults("main", simulator.Faults{LoseResponses: 1})
		if got, err := payment.QueryChannel(f.Context(), f.file, "main", "o2"); err == nil {
			f.Errorf("a lost response was read as %q", got)
		}
	})
}
