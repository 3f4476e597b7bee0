package gateway

import (
	"slices"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/channel"
)

// A changed id would charge a repeated order again.
func TestStoredIDsDoNotChange(t *testing.T) {
	got := []string{PaymentID("shop", "1"), PaymentAccount("2bbb5f519e619c96120eedbdb819"), PaymentAccount("400b5f519e619c96120eedbdb819")}
	if want := []string{"0093309cf224132de3c68d12fedc", "payment/2bbb5f519e619c96120eedbdb819:{387}", ""}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestASlowRefundIsExportedOnTheDayOfItsAcceptance(t *testing.T) {
	accepted := time.Date(2026, 3, 14, 2, 0, 0, 0, time.UTC)
	r := &refund{RefundRequest: RefundRequest{Amount: 5}, ID: "r", State: Processing}
	p := &Payment{Attempts: []*attempt{{Channel: "wechat"}}, Refunds: []*refund{r}}
	check := func(when string) {
		if got := p.orderRows("wechat")[1].record()[4:]; !slices.Equal(got, []string{"paid", "2026-03-14T02:00:00Z"}) {
			t.Errorf("%s: %q", when, got)
		}
	}
	if _, err := p.refundAnswered(r, channel.Result{State: channel.Processing, Accepted: accepted}, moment{}); err != nil {
		t.Fatal(err)
	}
	check("while processing")
	r.State, r.RefundedAt = Refunded, accepted.AddDate(0, 0, 3)
	check("after its success")
}
