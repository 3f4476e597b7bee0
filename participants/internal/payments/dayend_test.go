package payments

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/internal/channel"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/gateway"
	api "github.com/lockstep-tx/lockstep/participants/payment"
	recon "github.com/lockstep-tx/lockstep/region/reconcile/dayend"
)

// newBusinessDay starts on 2026-11-20. Each channel's statement lists the orders that listed has for it, with 500 each.
func newBusinessDay(t *testing.T, listed map[string][]string) *joinedFixture {
	morning := time.Date(2026, 11, 20, 2, 0, 0, 0, time.UTC)
	f := newJoined(t, func(f *joinedFixture) { f.clockMS.Store(morning.UnixMilli()) })
	f.bill = func(name, day string) (channel.File, error) {
		if listed[name] == nil || day != "2026-11-20" {
			return channel.File{}, channel.ErrEmptyDay
		}
		var text []byte
		for _, orderNo := range listed[name] {
			text = fmt.Appendf(text, "%sp1,500,%d,OK\n", gateway.PaymentID("shop", orderNo), morning.Unix())
		}
		return channel.File{Name: "20261120.csv", Data: fmt.Appendf(text, "T,%d,%d\n", len(listed[name]), 500*len(listed[name]))}, nil
	}
	return f
}

func (f *joinedFixture) tick(d time.Duration) error {
	f.clockMS.Add(d.Milliseconds())
	_, err := f.dayEnd.EndDueDay(f.t.Context())
	return err
}

// openCases returns each case's route by its class and order.
func (f *joinedFixture) openCases(want ...string) map[string]string {
	f.t.Helper()
	var listed struct{ Cases []recon.Finding }
	must(f.t, json.Unmarshal([]byte(f.private("GET /day-end/cases", "", 200, "")), &listed))
	routes := map[string]string{}
	for _, c := range listed.Cases {
		routes[strings.TrimSpace(string(c.Class)+" "+c.OrderNo)] = "POST /day-end/cases/" + c.ID
	}
	equal(f.t, "open cases", slices.Sorted(maps.Keys(routes)), want)
	return routes
}

func TestDayEndResolvesWhatTheChannelConfirmsAndOpensCases(t *testing.T) {
	f := newBusinessDay(t, map[string][]string{"cheap": {"good", "declined", "unknown"}, "wechat": {"lost"}})
	f.want(pay, card("good", 500, ""), 200, "paid")
	f.want(pay, card("unlisted", 500, ""), 200, "paid")
	f.want(pay, strings.Replace(card("declined", 500, ""), goodCard, declinedCard, 1), 422, "failed")
	for _, orderNo := range []string{"omitted", "void"} {
		f.scan(f.want(pay, wallet(orderNo), 202, "").PayURL)
	}
	f.after(2 * time.Second)
	f.orders[gateway.PaymentID("shop", "void")+"p1"].state = channel.Closed
	f.scan(f.want(pay, wallet("lost"), 202, "").PayURL)

	must(t, f.tick(13*time.Hour))
	f.private("GET /day-end/days/2026-11-20", "", 404, "")
	f.moveToEmptyRegion()
	f.replay(func(client.Branch) bool { return true })
	f.private("GET /readyz", "", 200, "")
	for range 2 {
		must(t, f.tick(2*time.Hour))
	}
	f.private("GET /day-end/days/2026-11-20", "", 200, `"resolved":2,"cases":1}},"settled":true`)
	cases := f.openCases("long omitted", "long unlisted", "short", "state declined")
	f.booked(sums{"channel:cheap": -1000, "channel:wechat": -1000, "fees": 20, "payouts": 1485, "merchant": 495})

	points := f.subscribe("")
	f.private(cases["long unlisted"], `{"action":"book","reason":"r"}`, 409, "")
	f.private(cases["state declined"], `{"action":"reverse","reason":"r"}`, 409, "")
	f.private(cases["long unlisted"], `{"action":"reverse"}`, 400, "reason")
	for range 2 {
		f.private(cases["state declined"], `{"action":"book","reason":"it was captured","for":"finance"}`, 200, "unauthenticated for finance")
	}
	f.booked(sums{"channel:cheap": -1500, "channel:wechat": -1000, "fees": 25, "payouts": 1485, "merchant": 990})
	f.private(cases["long unlisted"], `{"action":"reverse","reason":"never captured"}`, 200, "reversed: never captured")
	f.private(cases["long omitted"], `{"action":"close","reason":"listed later"}`, 200, "closed")
	f.want(on("unlisted", "refunds"), `{"refund_no":"r","amount":1}`, 409, "corrected")
	f.private("GET /payments/"+gateway.PaymentID("shop", "unlisted"), "", 200, "never captured")
	f.booked(sums{"channel:cheap": -1000, "channel:wechat": -1000, "fees": 20, "payouts": 1485, "merchant": 495})
	points.has(t, "declined payment.booked 500", "unlisted payment.reversed 500")
	for orderNo, want := range map[string]string{"declined": `{"claims":1,"collected":1}`, "unlisted": `:{}`} {
		f.private("POST /lockstep/read", `["order/`+strings.TrimPrefix(api.PaymentID("shop", orderNo), "pay_")+`:{shop}"]`, 200, want)
	}
	equal(t, "refunds at the channels", len(f.refunds), 0)
}

func TestNobodyIsSettledBeforeEveryStatementIsCompared(t *testing.T) {
	f := newBusinessDay(t, nil)
	f.want(pay, card("1", 500, ""), 200, "paid")
	f.bill = func(name, _ string) (channel.File, error) {
		if name == "wechat" {
			return channel.File{}, channel.ErrStatementNotReady
		}
		return channel.File{}, channel.ErrEmptyDay
	}
	f.west = &client.AccountValue{Error: "unreachable"}
	if err := f.tick(15 * time.Hour); !strings.Contains(fmt.Sprint(err), "region west") {
		t.Fatalf("without a home region: %v", err)
	}
	f.west = nil
	equal(t, "waiting", errors.Is(f.tick(0), channel.ErrStatementNotReady), true)
	f.openCases("long 1")
	equal(t, "still waiting", errors.Is(f.tick(18*time.Hour), channel.ErrStatementNotReady), true)
	f.private("GET /merchants/shop/settlements/2026-11-20", "", 404, "")
	f.private(f.openCases("long 1", "uncompared")["uncompared"], `{"action":"close","reason":"compared by hand"}`, 200, "")
	must(t, f.tick(0))
	f.private("GET /merchants/shop/settlements/2026-11-20", "", 200, "")
}
