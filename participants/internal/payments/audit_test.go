package payments

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
)

func TestABalanceWithoutPostingsViolatesAnInvariant(t *testing.T) {
	f := newFixture(t)
	f.want(pay, card("1", 100, ""), 200, "")
	forged := accounting.Counters{}
	for _, counters := range f.balanced().stored {
		for name, n := range counters {
			forged[name] = n
		}
	}
	must(t, f.store.Commit(t.Context(), store.Change{Account: store.ID(store.KindBook, "", "thief"), Add: forged}))
	response := serve(f.participant.Handler(), httptest.NewRequest(http.MethodGet, "/lockstep/audit?invariants=true", nil))
	f.check("invariants", response, 200, `"violations":{"thief":"the book of thief has`)
}

func TestABookThatIsStillChangingIsListedAsUnconfirmed(t *testing.T) {
	f := newFixture(t)
	f.want(pay, card("1", 100, ""), 200, "")
	f.pause = func() { // Each call is a payment whose book is confirmed before its document.
		must(t, f.store.Commit(t.Context(), store.Change{Account: store.ID(store.KindBook, "", "shop"), Add: map[string]int64{"balance|merchant|CNY": 1}}))
	}
	f.pause()
	f.operator("GET /state", "", 200, `"unconfirmed":["the book of shop has`)
	f.operator("GET /state", "", 200, `"faults":["the book of shop has`)
}
