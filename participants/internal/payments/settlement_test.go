package payments

import (
	"encoding/json"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/books"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
)

func (f *fixture) statement(cycle string) (st books.Settlement) {
	f.t.Helper()
	f.operator("POST /settlements", `{"cycle":"`+cycle+`"}`, 200, "")
	must(f.t, json.Unmarshal([]byte(f.check("statement", f.send("GET /v1/settlements/"+cycle, ""), 200, "")), &st))
	return st
}

func TestSettlementPaysEachCycleOnce(t *testing.T) {
	f := newFixture(t)
	f.want(pay, card("cny", 10_000, ""), 200, "")
	f.want(pay, strings.Replace(card("usd", 1001, ""), "CNY", "USD", 1), 200, `"rate":"7.1250","gross":7132,"fee":71`)
	f.operator("PUT /settings", strings.Replace("{"+baseSettings+"}", "7.1250", "9", 1), 200, "")
	f.want(on("usd", "refunds"), `{"refund_no":"r","amount":100}`, 200, `{"account":"merchant","currency":"CNY","amount":-713}`)
	f.operator("POST /settlements", `{"cycle":"2026-11-20"}`, 422, "cycle_open")
	f.operator("POST /settlements", `{"cycle":"2026-11-21","early":true}`, 422, "cycle_open")
	f.after(14 * time.Hour) // midnight in Shanghai
	f.want(on("cny", "refunds"), `{"refund_no":"r","amount":10000}`, 200, "")

	var wg sync.WaitGroup
	for range 6 {
		wg.Go(func() {
			serve(f.Handler(), httptest.NewRequest("POST", "/settlements", strings.NewReader(`{"cycle":"2026-11-20"}`)))
		})
	}
	wg.Wait()
	first := f.statement("2026-11-20")
	equal(t, "lines", first.Lines, []accounting.Line{
		{Channel: "cheap", Currency: "CNY", Payments: 1, Amount: 10_000, SettlementCurrency: "CNY", Gross: 10_000, Fees: 100, Net: 9900},
		{Channel: "cheap", Currency: "USD", Payments: 1, Amount: 1001, Refunds: 1, RefundAmount: 100, SettlementCurrency: "CNY", Gross: 7132, Fees: 71, Refunded: 713, Net: 6348},
	})
	equal(t, "first payout", first.Payouts, []accounting.Payout{{Currency: "CNY", Net: 16_248, Amount: 16_248}})

	f.after(24 * time.Hour)
	equal(t, "a negative cycle", f.statement("2026-11-21").Payouts, []accounting.Payout{{Currency: "CNY", Net: -10_000, CarriedOut: -10_000}})
	f.want(pay, card("more", 30_000, ""), 200, "")
	f.after(48 * time.Hour)
	equal(t, "a cycle of two days", f.statement("2026-11-23").Payouts, []accounting.Payout{{Currency: "CNY", CarriedIn: -10_000, Net: 29_700, Amount: 19_700}})
	f.operator("POST /settlements", `{"cycle":"2026-11-22"}`, 409, "a later cycle")
	equal(t, "a repeat", f.statement("2026-11-20").Statement, first.Statement)

	balances := f.balanced().Balances
	equal(t, "owed and paid", []int64{balances["merchant"]["CNY"], balances["payouts"]["CNY"]}, []int64{0, 35_948})
	f.operator("GET /merchants/other/settlements/2026-11-23", "", 200, `"payouts":[]`)
}

func TestAPostingAfterAnEarlySettlementJoinsTheNextCycle(t *testing.T) {
	f := newFixture(t)
	f.want(pay, card("1", 1000, ""), 200, "")
	early := `{"cycle":"2026-11-20","merchant":"shop","early":true}`
	f.operator("POST /settlements", early, 200, `"net":990,"amount":990`)
	f.want(pay, card("2", 2000, ""), 200, "")
	f.operator("POST /settlements", early, 200, `"net":990,"amount":990`)
	f.after(48 * time.Hour)
	equal(t, "next payout", f.statement("2026-11-21").Payouts[0].Amount, 1980)

	_, err := f.participant.Barrier().DB().ExecContext(t.Context(), `UPDATE gateway_record SET state = replace(state, '|CNY":30', '|CNY":31')`)
	must(t, err)
	f.pause = func() {}
	f.operator("GET /state", "", 200, `"faults":["the book of shop has`)
}

func TestABookWithAVersionWrittenTwiceIsNotPaidOut(t *testing.T) {
	f := newFixture(t)
	f.want(pay, card("1", 1000, ""), 200, "")
	f.after(24 * time.Hour)
	f.statement("2026-11-20")
	f.want(pay, card("2", 2000, ""), 200, "")
	f.after(24 * time.Hour)

	// A repair adds the original of a version that a restored database has written again.
	book, _, err := f.store.Local(t.Context(), store.BookAccount("shop"))
	must(t, err)
	again, err := json.Marshal(store.Change{Account: store.BookAccount("shop"), Write: &book.Record})
	must(t, err)
	call := &barrier.Call{TransType: "tcc", Gid: "original", BranchID: "1", Op: "apply", Account: barrier.Fence{Slot: barrier.SlotOf("shop")}}
	must(t, f.participant.Call(t.Context(), "/change/apply", call, again))

	f.operator("POST /settlements", `{"cycle":"2026-11-21"}`, 409, `"in_doubt":["shop"]`)
	f.operator("GET /merchants/shop/settlements/2026-11-21", "", 404, "")
	f.operator("GET /merchants/other/settlements/2026-11-21", "", 200, "")
	f.operator("POST /settlements", `{"cycle":"2026-11-21","accept_doubt":true}`, 400, "requires merchant")
	f.operator("POST /settlements", `{"cycle":"2026-11-21","merchant":"shop","accept_doubt":true}`, 200, `"amount":1980`)
}
