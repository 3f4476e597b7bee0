package books_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/payment"
	"github.com/lockstep-tx/lockstep/region/reconcile/channelfile"
	"github.com/lockstep-tx/lockstep/region/reconcile/dayend"
)

func (w *world) wantRefunded(no string, amount int64) {
	w.t.Helper()
	if p, err := w.s.Get(w.t.Context(), payment.PaymentID("m", no)); err != nil || p.Refunded != amount {
		w.t.Errorf("order %s: %+v, %v; want a refund of %d", no, p, err, amount)
	}
}

func TestOnlyTheChannelsDenialAllowsARefund(t *testing.T) {
	w := onSQLite(t)
	var repaired atomic.Bool
	states := map[string]string{"1": "paid", "2": "pending", "3": "unpaid", "4": "", "5": "unpaid"}
	channel := httptest.NewServer(http.HandlerFunc(func(out http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/5" && !repaired.Load() {
			out.WriteHeader(http.StatusNotFound)
		}
		if _, err := fmt.Fprintf(out, `{"state":%q}`, states[r.URL.Path[1:]]); err != nil {
			t.Error(err)
		}
	}))
	defer channel.Close()
	w.m.Query = &channelfile.Query{URL: channel.URL + "/{order_no}"}
	for no := range states {
		w.pay(noon, no, 300)
	}
	file := w.file(20, w.known())
	w.now = on(20, "22:02:00")
	if _, err := w.b.Load(t.Context(), w.m, file); err != nil {
		t.Fatal(err)
	}
	for _, fifth := range []string{"long/due", "long/ended"} {
		if _, _, err := w.b.Run(t.Context(), w.m, w.our, "20261120", dayend.Options{}); err == nil {
			t.Error("the run hid a failed query")
		}
		w.want(20, map[string]string{"1": "long/open", "2": "long/open", "3": "long/ended", "4": "long/due", "5": fifth})
		repaired.Store(true)
	}
	for no, amount := range map[string]int64{"1": 0, "2": 0, "3": 300, "4": 0, "5": 300} {
		w.wantRefunded(no, amount)
	}
}

func TestDisputedAndUnreferencedPaymentsAreNotRefunded(t *testing.T) {
	w := onSQLite(t)
	w.pay(noon, "1", 300)
	w.pay(noon, "2", 400)
	w.pay(noon, "3", 500)
	lines := []string{w.known(), line("1", 50, "CHARGEBACK", noon), line("", 400, "SUCCESS", noon)}
	w.day(20, lines...)
	w.wantRefunded("1", 0)
	w.wantRefunded("2", 0)
	w.wantRefunded("3", 500)
	cases, err := w.b.Amend(t.Context(), w.m, w.file(20, append(lines, line("1", 60, "CHARGEBACK", noon))...), "operator", "corrected", false)
	if err != nil || len(cases) != 1 || cases[0].Class != dayend.Dispute || cases[0].Theirs.Amount != 60 || dayend.Bookable(&cases[0]) == nil {
		t.Errorf("an added chargeback gave %+v, %v", cases, err)
	}
}

func TestManualRefundsOpenACase(t *testing.T) {
	w := onSQLite(t)
	w.m.Refunds = "manual"
	w.pay(noon, "1", 300)
	w.day(20, w.known())
	w.want(20, map[string]string{"1": "long/open"})
	w.wantRefunded("1", 0)
}
