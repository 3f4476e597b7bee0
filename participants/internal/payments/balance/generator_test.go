package balance

import (
	"errors"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/core"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/listing"
	"github.com/lockstep-tx/lockstep/participants/inventory"
	"github.com/lockstep-tx/lockstep/participants/payment"
)

func TestGeneratedOrdersAreListedWithoutABackfill(t *testing.T) {
	const atMillis = 1_700_000_000_000
	f := emptyFixture(t)
	must(t, f.service.openListing(t.Context()))
	g := NewGenerator("payments", func(table string, row []any) {
		if table == Table || table == listingTable {
			_, err := f.service.db.Exec("INSERT INTO "+table+" VALUES (?"+strings.Repeat(", ?", len(row)-1)+")", row...)
			must(t, err)
		}
	})
	_, merchantErr := g.Open(core.KindMerchant, "shop", 0, atMillis)
	_, buyerErr := g.Open(core.KindBuyer, "ann", 1000, atMillis)
	_, articleErr := g.Open(core.KindArticle, "book", 10, atMillis)
	_, payErr := g.PayLast(payment.Request{Merchant: "shop", OrderNo: "1", Buyer: "ann", Amount: 10, Items: []inventory.Item{{SKU: "book", N: 1}}}, "key", atMillis)
	must(t, errors.Join(merchantErr, buyerErr, articleErr, payErr, g.Close()))

	state := func() (rows, checkedMillis int64) {
		must(t, f.service.db.QueryRow("SELECT count(*), coalesce(max(at_ms) FILTER (WHERE class = -2), 0) FROM shop_listing").Scan(&rows, &checkedMillis))
		return rows, checkedMillis
	}
	generated, checkedMillis := state()
	query := listing.Query{Index: f.service.listing, Classes: []listing.Class{listing.PaidAndMoved}}
	items, _, err := listing.Page(t.Context(), []listing.Query{query}, listing.Range{Below: listing.Newest}, 10) // It first repairs the index.
	must(t, err)
	if repaired, _ := state(); len(items) != 1 || repaired != generated || checkedMillis <= atMillis {
		t.Errorf("%d payments are listed; %d rows were generated, complete until %d, and %d are needed", len(items), generated, checkedMillis, repaired)
	}
}
