package schedules

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/lockstep-tx/lockstep/chaos/check"
	"github.com/lockstep-tx/lockstep/chaos/history"
	"github.com/lockstep-tx/lockstep/chaos/internal/checkout"
)

func TestTheClientsTotalsCountEachCommitOnce(t *testing.T) {
	r := newPlayer(Schedule{}, Setup{})
	for amount, kind := range map[int64]protocol{
		5000: accountOpening, 700: deposit, 30: withdrawal, 400: payment, 50: bill, 6: refund, 10: reversal, 200: topUp, 90: cardSale, 0: payout,
	} {
		r.newOrder(kind, "ann", "shop", amount).Answers = []check.Answer{{Value: history.Aborted}}
		o := r.newOrder(kind, "ann", "shop", amount)
		o.Answers = []check.Answer{{}, {Value: history.Committed}, {Value: history.Committed}}
		if kind.name == payout.name {
			o.Effects[paidOut+"shop"] = 100
		}
	}
	want := checkout.Totals{Bank: 6670, Channels: 290, Payouts: -100, Buyers: 6436, Merchants: 424}
	if got := totalsOf(map[string]int64{"buyer ann": 1000, "article shop": 9}, r.orders); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestAPaymentMayReadReversedOnlyAfterItsReversal(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, `{"type":"/problems/reversed"}`, http.StatusConflict)
	}))
	defer server.Close()
	p := newPlayer(Schedule{}, Setup{})
	for want, kind := range map[history.Value]protocol{history.None: refund, history.Committed: reversal} {
		paid := p.newPayment("ann", "shop", 100)
		p.newReturn(kind, paid, 100)
		if got, err := p.postToShop(t.Context(), paid, server.URL, paid.asPayment()); got != want {
			t.Errorf("after a %s: %q (%v), want %q", kind.name, got, err, want)
		}
	}
}
