package payments

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/settings"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
)

// step moves both clocks to the next second.
func (f *joinedFixture) step() { f.momentMS.Store(f.clockMS.Add(1000)) }

func TestABalancePaymentGetsTheFeeOfItsTime(t *testing.T) {
	f := newBusinessDay(t, nil)
	f.private("POST /accounts", `{"kind":"merchant","id":"late"}`, 204, "")
	f.private("GET /merchants/late", "", 200, `"basis_points":0`)
	for i, fee := range []int{200, 900, 0} {
		f.step()
		f.private(pay, strings.Replace(fromBalance(fmt.Sprint(i), 1000, ""), "shop", "late", 1), 200, "paid")
		f.step()
		f.private("PATCH /merchants/late", fmt.Sprintf(`{"fee":{"basis_points":%d},"reason":"contract %d"}`, fee, i), 200, fmt.Sprintf(`{"version":%d,"public`, i+2))
	}
	f.booked(sums{"buyers": -3000, "fees": 0 + 20 + 90, "merchant": 2890})
	f.private("GET /merchants/late/versions/3", "", 200, `"basis_points":900`)
	f.private("GET /merchants/late/versions/5", "", 404, "")
	f.private("GET /audit?merchant=late&limit=1", "", 200, `"old":{"fee.basis_points":900,"version":3},"new":{"fee.basis_points":0,"version":4}`)
	f.private("GET /audit?merchant=late", "", 200, `"by":"unauthenticated","reason":"contract 0"`)
}

func TestSavingWhatWasReadChangesNothing(t *testing.T) {
	f, alias := newBusinessDay(t, nil), settings.MerchantID("tea.example")
	f.private("PUT /merchants/"+alias, `{"currency":"CNY"}`, 404, "")
	f.addMerchant("tea.example", "")
	f.private(pay, strings.Replace(fromBalance("1", 500, ""), "shop", "tea.example", 1), 200, "paid")
	commits := len(f.commits)
	for _, path := range []string{"/merchants/" + alias, "/merchants/tea.example", "/settings"} {
		read := f.private("GET "+path, "", 200, "")
		f.private("PUT "+path, read, 200, read)
		f.private("PATCH "+path, read, 200, read)
	}
	f.private("PUT /merchants/new", `{"version":7,"currency":"CNY"}`, 409, "version_changed")
	for _, fee := range []string{`"fee":null`, `"fee":{"basis_points":null}`, `"method_fees":{"card":null}`, `"fee":{"fixed":{"CNY":null}}`} {
		f.private("PUT /merchants/shop", `{"currency":"CNY",`+fee+"}", 400, "must not be null")
	}
	f.private("POST /accounts", `{"kind":"merchant","id":"`+alias+`"}`, 400, "alias")
	f.private("POST /v1/reversals", `{"merchant":"`+alias+`","order_no":"1","reversal_no":"v"}`, 400, "alias")
	f.private("GET /payments?order_no=1&merchant="+alias, "", 200, `"state":"paid"`)
	f.check("a second payment", serve(f.PublicHandler(), f.request(alias, pay, card("1", 500, ""))), 409, "duplicate_order")
	equal(t, "commits", len(f.commits), commits)
}

func TestAnErasedAliasIsRestored(t *testing.T) {
	f, alias := newBusinessDay(t, nil), settings.MerchantID("tea.example")
	f.addMerchant("tea.example", "")
	_, err := store.Update(t.Context(), f.store, store.MerchantAccount(alias), func(m *settings.Merchant) error { m.Version, m.Alias = 2, nil; return nil })
	must(t, err)
	f.check("a payment meanwhile", serve(f.PublicHandler(), f.request(alias, pay, card("1", 500, ""))), 200, "paid")
	_, err = (&upgrader{service: f.Service}).step(t.Context())
	must(t, err)
	f.private("GET /merchants/tea.example/versions/3", "", 200, `"balance_api":"tea.example"`)
	f.private(pay, strings.Replace(fromBalance("1", 500, ""), "shop", "tea.example", 1), 409, "duplicate_order")
}

func TestTheLargestSettingsKeepTheirVersionsAndAuthors(t *testing.T) {
	f := newBusinessDay(t, nil)
	list := func(n int) string { return `{"lists":{"long":["` + strings.Repeat(`xxxxxxxxxxx","`, n) + `x"]}}` }
	n := store.MaxBytes / 16
	for n > 0 && f.sendPrivate("PATCH /settings", list(n)).Code == 400 {
		n--
	}
	f.private("GET /audit", "", 200, `"new":{"truncated":true,"version":3},"outcome":"accepted"`)
	f.configure("")
	equal(t, "entries", strings.Count(f.private("GET /settings/versions/3", "", 200, ""), "xxxxxxxxxxx"), n)
}
