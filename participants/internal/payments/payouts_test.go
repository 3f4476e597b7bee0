package payments

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/channel"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
)

func TestAHeldPayoutIsCarriedUntilItsRelease(t *testing.T) {
	f := newBusinessDay(t, map[string][]string{"cheap": {"1"}})
	f.want(pay, card("1", 500, ""), 200, "paid")
	f.want(pay, card("2", 500, `,"manual_capture":true`), 202, "authorized")
	f.private("POST /merchants/shop/hold", `{"held":true}`, 400, "reason")
	f.private("POST /merchants/shop/hold", `{"held":true,"reason":"disputes"}`, 200, "")
	f.addMerchant("shop", `,"disabled":true`)
	f.want(on("2", "capture"), "", 422, "merchant_disabled")
	must(t, f.tick(15*time.Hour))
	f.private("GET /merchants/shop/settlements/"+today, "", 200, `"amount":0,"carried_out":495,"held":true`)
	f.private("POST /merchants/shop/hold", `{"held":false,"reason":"resolved"}`, 200, "")
	must(t, f.tick(24*time.Hour))
	f.booked(sums{"channel:cheap": -500, "fees": 5, "payouts": 495})
	f.private("GET /audit?limit=1", "", 200, `"type":"settlement.completed","by":"day end"`)
}

func TestUncomparedPaymentsNeedAWaiver(t *testing.T) {
	for more, needsWaiver := range map[string]bool{``: true, `,"manual_day_end":true`: false, `,"manual_day_end":true,"require_reconciliation":true`: true} {
		t.Run(more, func(t *testing.T) {
			f := newBusinessDay(t, nil)
			f.configure(more)
			f.want(pay, card("1", 500, ""), 200, "paid")
			f.bill = func(name, day string) (channel.File, error) {
				if name == "cheap" && day == today {
					return channel.File{Name: "20261120.csv", Data: []byte("unreadable")}, nil
				}
				return channel.File{}, channel.ErrEmptyDay
			}
			equal(t, "day end fails", f.tick(39*time.Hour) != nil, true)
			f.private("GET /day-end/days/2026-11-21", "", 200, `"settled":false}`)
			f.unreadable = store.KindDay
			if !needsWaiver {
				f.private("POST /settlements", `{"cycle":"2026-11-21"}`, 200, `"warning":"settled without a waiver`)
				return
			}
			f.private("POST /settlements", `{"cycle":"2026-11-21"}`, 409, `"uncompared":[{"channel":"cheap","day":"2026-11-20"}]`)
			f.private("POST /settlements", `{"cycle":"2026-11-21","waiver":"confirmed by phone"}`, 200, `"amount":495`)
			f.private("GET /audit?limit=1", "", 200, `"waiver":"confirmed by phone"`)
		})
	}
}

func TestDayEndWaitsForAStatementThatIsCutInAnotherZone(t *testing.T) {
	f := newBusinessDay(t, map[string][]string{"cheap": {"1"}}) // It is still the 19th in New York.
	f.private("PATCH /settings", `{"zone":"America/New_York","require_reconciliation":true}`, 200, "")
	f.want(pay, card("1", 500, ""), 200, "paid")
	if err := f.tick(4 * time.Hour); !strings.Contains(fmt.Sprint(err), "statement for 2026-11-20 of channel cheap") {
		t.Fatalf("before Shanghai's midnight: %v", err)
	}
	f.private("GET /merchants/shop/settlements/2026-11-19", "", 404, "")
	must(t, f.tick(11*time.Hour))
	f.private("GET /day-end/days/"+today, "", 200, `"matched":1`)
	f.private("GET /merchants/shop/settlements/2026-11-19", "", 200, `"amount":495`)
}

func TestAnEarlyComparisonCoversOnlyEarlierPayments(t *testing.T) {
	f := newBusinessDay(t, map[string][]string{"cheap": {"1"}})
	f.configure(`,"require_reconciliation":true`)
	f.want(pay, card("1", 500, ""), 200, "paid")
	f.compareToday()
	f.step()
	f.want(pay, card("2", 500, ""), 200, "paid")
	f.settleToday("", 409, "of channel cheap (1)")
	f.private("POST /day-end", `{"day":"`+today+`","early":true}`, 200, `"settled":true`)
}

func TestFailedComparisonsStopNeitherAComparedPayoutNorTheCalendar(t *testing.T) {
	f := newBusinessDay(t, map[string][]string{"cheap": {"1"}})
	f.configure(`,"manual_day_end":true,"require_reconciliation":true`)
	f.want(pay, card("1", 500, ""), 200, "paid")
	must(t, f.tick(15*time.Hour))
	f.bill = func(string, string) (channel.File, error) { return channel.File{}, errors.New("gone") }
	f.private("POST /day-end", `{"day":"`+today+`"}`, 503, "gone")
	f.private("POST /settlements", `{"cycle":"`+today+`"}`, 200, `"amount":495`)
	must(t, f.tick(30*24*time.Hour))
	must(t, f.tick(0))
	f.private("GET /day-end/cases?day=2026-11-22", "", 200, "uncompared")
}

func TestEachHoldStaysUntilItIsReleased(t *testing.T) {
	const hold = "POST /merchants/shop/hold"
	f := newBusinessDay(t, map[string][]string{"cheap": {"1"}})
	f.want(pay, card("1", 500, ""), 200, "paid")
	f.private(hold, `{"held":true,"reason":"open disputes"}`, 200, "")
	f.private(hold, `{"held":true,"name":"court","reason":"court order"}`, 200, "")
	f.private(hold, `{"held":false,"reason":"disputes resolved"}`, 409, "several_holds")
	for range 2 {
		f.private(hold, `{"held":false,"name":"open disputes","reason":"disputes resolved"}`, 200, `"held":true`)
	}
	_, err := store.Update(t.Context(), f.store, store.BookAccount("shop"), func(b *map[string]any) error { // As an older release rewrites it.
		*b = map[string]any{"last_cycle": (*b)["last_cycle"]}
		return nil
	})
	must(t, err)
	must(t, f.tick(15*time.Hour))
	f.private("GET /merchants/shop/settlements/"+today, "", 200, `"held":true`)
	f.private("GET /merchants/shop/balances", "", 200, `"holds":[{"name":"court"`)
	f.private("GET /audit?merchant=shop", "", 200, "court order")
	f.private(hold, `{"held":false,"reason":"lifted"}`, 200, `"held":false`)
}
