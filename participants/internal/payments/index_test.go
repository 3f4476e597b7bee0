package payments

import (
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
)

func TestAnAlteredIndexRowIsReportedAndRewritten(t *testing.T) {
	f := newJoined(t)
	f.private(pay, fromBalance("1", 100, ""), 200, "paid")
	f.booked(sums{"buyers": -100, "fees": 1, "merchant": 99})
	ask := func(method, path, body string) string {
		w := serve(f.participant.Handler(), httptest.NewRequest(method, path, strings.NewReader(body)))
		equal(t, path+": "+w.Body.String(), w.Code, 200)
		return w.Body.String()
	}
	reported := func() bool {
		answer := ask("GET", "/lockstep/check", "")
		return strings.Contains(answer, `"want"`) || strings.Contains(answer, `"unrecorded"`)
	}
	for _, change := range []string{"merchant = 'x'", "seq = 7", "booked_ms = 1", "account = 'x'", "id = 'x'"} {
		_, err := f.participant.Barrier().DB().Exec("UPDATE gateway_booked SET " + change)
		must(t, err)
		equal(t, change+" is reported", reported(), true)
		ask("POST", "/lockstep/mend", fmt.Sprintf(`{"do":"row","account":%q}`, store.BatchAccount("shop", 1)))
		equal(t, change+" is reported after its repair", reported(), false)
	}
}

func TestAnAlteredCountOfVerifiedBatchesIsCountedAgain(t *testing.T) {
	f := newJoined(t)
	var paid int64
	payAndBook := func() {
		paid++
		f.private(pay, fromBalance(fmt.Sprint(paid), 100, ""), 200, "paid")
		f.booked(sums{"buyers": -100 * paid, "fees": paid, "merchant": 99 * paid})
	}
	payAndBook()
	payAndBook()
	for _, change := range []string{"UPDATE gateway_verified SET batches = 1000000", "UPDATE gateway_verified SET batches = -5", "DELETE FROM gateway_verified"} {
		_, err := f.participant.Barrier().DB().Exec(change)
		must(t, err)
		payAndBook()
		verified, err := f.store.Verified(t.Context(), []string{"shop"})
		must(t, err)
		if n := verified["shop"]; n != paid && n != paid-1 { // The next round verifies the newest batch.
			t.Fatalf("%s: %d of %d batches count as verified", change, n, paid)
		}
	}
}
