package payments

import (
	"context"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/settings"
)

func TestAMerchantKeepsTheCurrencyOfItsBalanceAccount(t *testing.T) {
	f := newJoined(t)
	const dollars = `{"currency":"USD","fee":{"fixed":{"USD":30}}}`
	f.private("POST /accounts", `{"kind":"merchant","id":"new"}`, 204, "")
	for _, route := range []string{"PUT /merchants/new", "PUT /merchants/shop", "PATCH /merchants/shop"} {
		f.private(route, dollars, 409, "is in CNY")
	}
	f.private("GET /merchants/shop", "", 200, `"currency":"CNY"`)
	f.private("PUT /merchants/abroad", dollars, 200, "")

	// An older release accepted the change. That merchant can still be edited, and changed back.
	m, err := settings.ParseMerchant(dollars)
	must(t, err)
	_, err = f.Settings.PutMerchant(t.Context(), "shop", m, settings.Edit[*settings.Merchant]{Admit: func(context.Context, *settings.Merchant) error { return nil }})
	must(t, err)
	f.private("PATCH /merchants/shop", `{"disabled":true}`, 200, "")
	f.private("PUT /merchants/shop", `{"currency":"EUR"}`, 409, "is in CNY")
	f.private("PUT /merchants/shop", `{"currency":"CNY"}`, 200, "")
}
