package payments

import (
	"encoding/json"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/gateway"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/settings"
)

func decoded[T any](t *testing.T, text string) (value T) {
	t.Helper()
	must(t, json.Unmarshal([]byte(text), &value))
	return value
}

// nextMoment gives the next payment of any method a later time than the earlier ones. A balance payment follows the channels' clock.
func (f *joinedFixture) nextMoment() {
	f.clockMS.Store(f.balanceTime().UnixMilli() + 1)
	f.momentMS.Store(f.clockMS.Load() + 1)
}

// listed returns the order numbers of all pages. between runs after each.
func (f *joinedFixture) listed(query string, between ...func()) string {
	f.t.Helper()
	var numbers []string
	for after, more := "", true; more; more = after != "" {
		page := decoded[paymentPage](f.t, f.private("GET /payments?limit=2&after="+after+"&"+query, "", 200, ""))
		for _, p := range page.Payments {
			numbers = append(numbers, p.OrderNo)
		}
		for _, step := range between {
			step()
		}
		after = page.Next
	}
	return strings.Join(numbers, " ")
}

// newShoppingDay has payments of several methods, states, merchants and buyers.
func newShoppingDay(t *testing.T) *joinedFixture {
	f := newJoined(t)
	f.addMerchant("shop.example.com", "")
	f.private("POST /accounts", `{"kind":"buyer","id":"bob","balance":50}`, 204, "")
	for _, step := range []func(){
		func() { f.private(pay, fromBalance("balance", 1000, ""), 200, "paid") },
		func() { f.want(pay, card("card", 500, `,"payer":"ann"`), 200, "paid") },
		func() { f.private(pay, strings.Replace(fromBalance("refused", 70, ""), "ann", "bob", 1), 422, "") },
		func() { f.want(pay, wallet("waiting"), 202, "") },
		func() {
			f.private(pay, strings.Replace(fromBalance("aliased", 30, ""), "shop", "shop.example.com", 1), 200, "paid")
		},
		func() {
			f.want(pay, strings.Replace(card("declined", 5, `,"payer":"bob"`), goodCard, declinedCard, 1), 422, "")
		},
		func() { f.want(pay, card("top-up", 700, `,"top_up":"ann"`), 200, "paid") },
	} {
		f.nextMoment()
		step()
	}
	f.nextMoment()
	return f
}

const shoppingDay = "top-up declined aliased waiting refused card balance"

func TestPaymentsOfAllMethodsAreListedByEveryFilter(t *testing.T) {
	f := newShoppingDay(t)
	all := decoded[paymentPage](t, f.private("GET /payments", "", 200, "")).Payments
	equal(t, "the channels of waiting, card and balance", []string{all[3].Channel, all[5].Channel, all[6].Channel}, []string{"wechat", "cheap", ""})
	at := func(i int) string { return url.QueryEscape(all[i].Created.Format(time.RFC3339Nano)) }
	day := func(i, offset int) string {
		return all[i].Created.Add(8*time.Hour).AddDate(0, 0, offset).Format(time.DateOnly)
	}
	for query, want := range map[string]string{
		"": shoppingDay, "merchant=shop": "top-up declined waiting refused card balance", "merchant=nobody": "",
		"merchant=shop.example.com": "aliased", "merchant=" + settings.MerchantID("shop.example.com"): "aliased",
		"buyer=ann": "top-up aliased card balance", "buyer=bob": "declined refused", "buyer=ann&merchant=shop&state=paid&method=card": "top-up card",
		"method=balance": "aliased refused balance", "method=wechat": "waiting", "method=alipay": "",
		"state=paid": "top-up aliased card balance", "state=refused": "refused", "state=awaiting_payer": "waiting", "state=refused&method=card": "",
		"from=" + at(4) + "&to=" + at(1): "aliased waiting refused", "from=" + day(6, 0) + "&to=" + day(0, 0): shoppingDay, "from=" + day(0, 1): "", "to=" + day(6, -1): "",
	} {
		equal(t, query, f.listed(query), want)
	}
	f.want(on("card", "refunds"), `{"refund_no":"r","amount":100}`, 200, "")
	f.private(refundBalance("balance"), `{"refund_no":"r","amount":200}`, 200, "")
	own := decoded[paymentPage](t, f.check("own", f.send("GET /v1/payments", ""), 200, "")).Payments
	equal(t, "a merchant's own payments", len(own), 5)
	equal(t, "refunded", [2]int64{own[3].Refunded, own[4].Refunded}, [2]int64{100, 200})
	for query, field := range map[string]string{
		"buyer=": "buyer", "state=done": "state", "method=cash": "method", "from=today": "from", "limit=0": "limit", "limit=1001": "limit", "after=x": "after",
		"day=2026-11-20": "day", "from=2026-11-22&to=2026-11-20": "to", "buyer=%00": "buyer", "order_no=1&state=paid": "state",
	} {
		f.private("GET /payments?"+query, "", 400, `"field":"`+field+`"`)
		f.want("GET /v1/payments?"+query, "", 400, `"field":"`+field+`"`)
	}
	f.want("GET /v1/payments?merchant=shop.example.com", "", 400, `"field":"merchant"`)
	f.want("GET /v1/payments?state=refused", "", 400, `"field":"state"`)
}

func TestACursorSkipsAndRepeatsNothingWhilePaymentsArriveAndChange(t *testing.T) {
	f, n := newShoppingDay(t), 0
	equal(t, "pages", f.listed("", func() {
		f.nextMoment()
		f.private(pay, fromBalance(fmt.Sprint("new", n), 1, ""), 200, "paid")
		if n++; n == 1 {
			f.private(pay, fromBalance("refused", 70, ""), 200, "paid")
			f.want(on("waiting", "close"), "", 200, "closed")
		}
	}), shoppingDay)
	equal(t, "the old states", f.listed("state=refused")+f.listed("state=awaiting_payer")+f.listed("buyer=bob"), "declined")

	for i := range 9 { // These have one time.
		f.want(pay, card(fmt.Sprint(i), 1, `,"payer":"cid"`), 200, "paid")
	}
	equal(t, "equal times", slices.Sorted(strings.FieldsSeq(f.listed("buyer=cid"))), strings.Fields("0 1 2 3 4 5 6 7 8"))
}

func (f *joinedFixture) history(buyer string) (entries []string, sum int64) {
	f.t.Helper()
	for after, more := "", true; more; more = after != "" {
		page := decoded[historyPage](f.t, f.private("GET /buyers/"+buyer+"/history?limit=1&after="+after, "", 200, ""))
		for _, m := range page.Entries {
			entries, sum = append(entries, strings.TrimSpace(fmt.Sprint(m.Type, " ", m.Amount, " ", m.Currency, " ", m.Number))), sum+m.Amount
		}
		after = page.Next
	}
	return entries, sum
}

func TestABuyersHistoryAddsUpToTheBalance(t *testing.T) {
	f := newShoppingDay(t)
	f.private("POST /accounts/deposits", `{"kind":"buyer","id":"ann","deposit_no":"d","amount":40}`, 204, "")
	f.private("POST /accounts/deposits", `{"kind":"article","id":"book","deposit_no":"d","amount":7}`, 204, "")
	f.nextMoment()
	f.private(refundBalance("balance"), `{"refund_no":"r","amount":200}`, 200, "")
	f.nextMoment()
	f.private("POST /payments/"+gateway.PaymentID("shop", "top-up")+"/refunds", `{"refund_no":"t","amount":100}`, 200, "")
	f.nextMoment()
	f.private(pay, fromBalance("refused", 70, ""), 200, "paid")
	for _, request := range []string{`"w","amount":60`, `"c","amount":5,"correction":true`} {
		f.nextMoment()
		f.private("POST /accounts/withdrawals", `{"kind":"buyer","id":"ann","withdrawal_no":`+request+"}", 204, "")
	}
	f.private("POST /accounts/withdrawals", `{"kind":"buyer","id":"ann","withdrawal_no":"refused","amount":99999}`, 422, "")
	f.formats["payments"] = 4 // It records no time.
	f.private("POST /accounts/deposits", `{"kind":"buyer","id":"ann","deposit_no":"old","amount":3}`, 204, "")
	entries, sum := f.history("ann")
	equal(t, "history", entries, []string{
		"correction -5 CNY c", "withdrawal -60 CNY w", "payment -70 CNY", "top_up_refund -100 CNY t", "refund 200 CNY r", "deposit 40 CNY d", "top_up 700 CNY", "payment -30 CNY", "payment -1000 CNY",
		"deposit 3 CNY", "opening 10000 CNY",
	})
	f.private("GET /buyers/ann", "", 200, fmt.Sprintf(`"status":"open","currency":"CNY","balance":%d,"frozen":0`, sum))
	f.private("GET /buyers/bob/history", "", 200, `{"entries":[{"id":"opening","type":"opening","amount":50,"currency":"CNY"}]}`)
	f.private("GET /buyers/ann/history?from=2999-01-01", "", 200, `{"entries":[]}`)
	for _, path := range []string{"/buyers/cid", "/buyers/cid/history"} {
		f.private("GET "+path, "", 404, "cid")
	}
}

func TestTheListsAreCompleteInANewRegionAndAfterABackfill(t *testing.T) {
	f := newShoppingDay(t)
	history, _ := f.history("ann")
	complete := func(when string) {
		t.Helper()
		equal(t, when, f.listed(""), shoppingDay)
		got, _ := f.history("ann")
		equal(t, when, got, history)
	}
	alterBoth := func(statement string) {
		f.alter("payments", fmt.Sprintf(statement, "shop_listing"))
		f.alter("gateway", fmt.Sprintf(statement, "gateway_listing"))
	}
	f.moveToEmptyRegion()
	equal(t, "an empty region", f.listed(""), "")
	f.replay(func(client.Branch) bool { return true })
	complete("after replication")
	alterBoth("DELETE FROM %s")
	complete("on an older release's data")
	for _, change := range []string{"DELETE FROM %s", "UPDATE %s SET class = 99", "UPDATE %s SET by_buyer = 1", "UPDATE %s SET at_ms = at_ms - 1", "UPDATE %s SET account = 'x'", "UPDATE %s SET tie = tie + 2"} {
		alterBoth(change + " WHERE tie <> 0")
		_, err := f.checkListings(t.Context())
		must(t, err)
		complete(change)
	}
}

func TestMerchantsAreListedInPages(t *testing.T) {
	f := newJoined(t)
	f.addMerchant("a.example.com", "")
	f.private("POST /accounts", `{"kind":"merchant","id":"Plain","currency":"USD"}`, 204, "")
	var got []string
	for after, more := "", true; more; more = after != "" {
		page := decoded[merchantPage](t, f.private("GET /merchants?limit=2&after="+after, "", 200, ""))
		for _, m := range page.Merchants {
			got = append(got, fmt.Sprint(m.ID, " ", m.Settings.Currency, " ", m.Settings.Fee.BasisPoints))
		}
		after = page.Next
	}
	equal(t, "merchants", got, []string{"Plain USD 0", "a.example.com CNY 100", "shop CNY 100"})
}

func TestAMerchantSeesItsBalanceAndSettlements(t *testing.T) {
	f := newBusinessDay(t, nil)
	f.want("GET /v1/settlements", "", 200, `{"settlements":[]}`)
	for _, cycle := range []string{"2026-11-20", "2026-11-21", "2026-11-22"} {
		f.want(pay, card(cycle, 1000, ""), 200, "paid")
		f.after(24 * time.Hour)
		f.statement(cycle)
	}
	f.want(pay, card("open", 500, ""), 200, "paid")
	f.private(pay, fromBalance("unbooked", 300, ""), 200, "paid")
	f.want("GET /v1/balance", "", 200, `"last_cycle":"2026-11-22","balances":[{"currency":"CNY","unsettled":495,"unbooked":300,"paid_out":2970}]`)
	f.want("GET /v1/settlements?limit=2", "", 200, `"next":"2026-11-21"`)
	f.private("GET /merchants/shop/settlements?limit=2&after=2026-11-21", "", 200, `{"settlements":[{"id":"shop:2026-11-20",`)
	f.want("GET /v1/settlements?after=2026-11-19", "", 400, `"field":"after"`)
	f.private("GET /merchants/nobody/settlements", "", 404, "")
}
