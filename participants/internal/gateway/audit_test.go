package gateway

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/internal/gateway/books"
	"github.com/lockstep-tx/lockstep/participants/internal/gateway/store"
)

func TestABalanceWithoutPostingsViolatesAnInvariant(t *testing.T) {
	f := newFixture(t)
	f.want(pay, card("1", 100, ""), 200, "")
	forged := books.Counters{}
	for _, counters := range f.balanced().stored {
		for name, n := range counters {
			forged[name] = n
		}
	}
	must(t, f.store.Commit(t.Context(), store.Change{Account: store.ID(kindBook, "", "thief"), Add: forged}))
	response := serve(f.Participant.Handler(), httptest.NewRequest(http.MethodGet, "/lockstep/audit?invariants=true", nil))
	f.check("invariants", response, 200, `"violations":{"thief":"the book of thief has`)
}
