package payments

import (
	"context"
	"encoding/csv"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/books"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
)

// entries returns a statement's entries. It checks that all forms have the same, and that the CSV adds up to the payout.
func (f *joinedFixture) entries(cycle string) (all []string) {
	f.t.Helper()
	type answer struct {
		Payouts []struct{ Amount int64 }
		Entries []books.EntryView
	}
	path := "GET /v1/settlements/" + cycle
	get := func(more string) string { return f.check(path+more, f.send(path+more, ""), 200, "") }
	st, streamed, page := decoded[answer](f.t, get("")), decoded[answer](f.t, get("/entries")), get("?format=html")
	equal(f.t, "streamed entries", len(streamed.Entries), len(st.Entries))
	for _, e := range st.Entries {
		all = append(all, strings.TrimSpace(fmt.Sprint(e.OrderNo, " ", e.Type, " ", e.Gross, "-", e.Fee)))
		equal(f.t, e.ID+" is streamed and printed", slices.ContainsFunc(streamed.Entries, func(o books.EntryView) bool { return o.ID == e.ID && o.Net == e.Gross-e.Fee }) && strings.Contains(page, "<td>"+e.Type+"<td>"), true)
	}
	records, err := csv.NewReader(strings.NewReader(get("/entries?format=csv"))).ReadAll()
	must(f.t, err)
	var net int64
	for _, record := range records[1:] {
		cents, err := strconv.ParseInt(strings.Replace(record[slices.Index(records[0], "net")], ".", "", 1), 10, 64)
		must(f.t, err)
		net += cents
	}
	for _, payout := range st.Payouts {
		net -= payout.Amount
	}
	equal(f.t, "the CSV's net less the payout", net, 0)
	slices.Sort(all)
	return all
}

// forgetRecords moves to a region that has the data as an older release writes it.
func (f *joinedFixture) forgetRecords() {
	for _, tx := range f.commits {
		for i, b := range tx.Branches {
			if strings.HasPrefix(b.Try, "lockstep://gateway/") {
				tx.Branches[i].Payload = store.Encode(asOlderRelease(f.t, decoded[store.Change](f.t, string(b.Payload))))
			}
		}
	}
	f.moveToEmptyRegion()
	f.replay(func(client.Branch) bool { return true })
}

func asOlderRelease(t *testing.T, c store.Change) store.Change {
	kind, _, _ := store.Split(c.Account)
	for name := range c.Add {
		if kind != store.KindBook || name == "tracked" || strings.HasPrefix(name, "unbooked|") {
			delete(c.Add, name)
		}
	}
	if kind == store.KindBatch {
		b := decoded[books.Batch](t, c.Write.Data)
		b.Days = nil
		c.Write.Data = string(store.Encode(b))
	}
	return c
}

func TestEachEntryIsInTheStatementThatPaidIt(t *testing.T) {
	f := newJoined(t)
	day := func(offset int) string { return f.store.Now().UTC().AddDate(0, 0, offset).Format(time.DateOnly) }
	first, second, third := day(0), day(1), day(2)
	f.private(pay, fromBalance("balance", 1000, ""), 200, "paid")
	f.want(pay, strings.Replace(card("usd", 1001, ""), "CNY", "USD", 1), 200, "paid")
	f.want(pay, card("top-up", 700, `,"top_up":"ann"`), 200, "paid")
	f.want(on("usd", "refunds"), `{"refund_no":"r","amount":100}`, 200, "")
	f.settleToday("", 200, "")
	f.after(time.Second)
	f.private("PATCH /merchants/shop", `{"fee":{"basis_points":200}}`, 200, "")
	f.want(pay, card("after", 500, ""), 200, "paid")
	f.private(refundBalance("balance"), `{"refund_no":"r","amount":900}`, 200, "")
	late := f.want(pay, wallet("late"), 202, "")
	f.after(12*time.Hour - 2*time.Second)
	f.want(pay, card("before midnight", 100, ""), 200, "paid")
	f.after(24 * time.Hour)
	f.after(2 * time.Second)
	f.want(pay, card("after midnight", 9000, ""), 200, "paid")
	f.statement(second)
	f.after(24 * time.Hour)
	f.statement(third)
	equal(t, "the unpaid order", f.get(late.OrderNo).State, "closed")
	want := map[string][]string{
		first:  {"balance payment.paid 1000-10", "usd payment.paid 7132-71", "usd refund.refunded -713-0"},
		second: {"after payment.paid 500-10", "balance refund.refunded -900-0", "before midnight payment.paid 100-2"},
		third:  {"after midnight payment.paid 9000-180"},
	}
	f.private("PATCH /settings", `{"zone":"America/New_York"}`, 200, "")
	for cycle, entries := range want {
		equal(t, cycle+" in another zone", f.entries(cycle), entries)
	}
	f.private("PATCH /settings", `{"zone":"Asia/Shanghai"}`, 200, "")
	f.forgetRecords()
	for cycle, entries := range want {
		equal(t, cycle+" of an older release", f.entries(cycle), entries)
	}
	f.private("GET /merchants/shop/settlements/"+third+"/entries?format=csv", "", 200, ",carried_in,,,,,,,,,,,,-3.12,CNY,,,,,,\n")
}

func TestABalancePaymentKeepsItsDayWhenTheZoneChanges(t *testing.T) {
	f := newJoined(t)
	f.private("PATCH /settings", `{"zone":"Etc/GMT+12"}`, 200, "")
	f.private(pay, fromBalance("1", 1000, ""), 200, "paid")
	f.nextMoment()
	cycle := f.store.Now().UTC().Add(-12 * time.Hour).Format(time.DateOnly)
	f.private("POST /settlements", `{"cycle":"`+cycle+`","early":true}`, 200, `"amount":990`)
	f.private("PATCH /settings", `{"zone":"Etc/GMT-14"}`, 200, "") // Every time is at least a day later there.
	equal(t, "entries", f.entries(cycle), []string{"1 payment.paid 1000-10"})
}

func TestCorrectionsAreEntries(t *testing.T) {
	f := newBusinessDay(t, map[string][]string{"cheap": {"good", "declined"}})
	f.want(pay, card("good", 500, ""), 200, "paid")
	f.want(pay, card("unlisted", 500, ""), 200, "paid")
	f.want(pay, strings.Replace(card("declined", 500, ""), goodCard, declinedCard, 1), 422, "failed")
	must(t, f.tick(15*time.Hour))
	cases := f.openCases("long unlisted", "state declined")
	f.after(time.Hour)
	f.private(cases["long unlisted"], `{"action":"reverse","reason":"r"}`, 200, "")
	f.private(cases["state declined"], `{"action":"book","reason":"r"}`, 200, "")
	f.after(24 * time.Hour)
	f.statement("2026-11-21")
	for range 2 {
		equal(t, "first day", f.entries("2026-11-20"), []string{"good payment.paid 500-5", "unlisted payment.paid 500-5"})
		equal(t, "second day", f.entries("2026-11-21"), []string{"declined payment.booked 500-5", "unlisted payment.reversed -500--5"})
		f.forgetRecords()
	}
}

// interrupted runs a step before the first read of a settlement's book.
type interrupted struct {
	books.Documents
	step func()
}

func (d *interrupted) Read(ctx context.Context, ids ...string) ([]store.Account, error) {
	if step := d.step; step != nil && len(ids) == 2 {
		d.step = nil
		step()
	}
	return d.Documents.Read(ctx, ids...)
}

func TestAnEarlySettlementLeavesConcurrentChannelPaymentsToTheNextCycle(t *testing.T) {
	f := newBusinessDay(t, nil)
	var before, concurrent []string
	payMany := func(prefix string, amount int) (entries []string) {
		for n := range 20 {
			f.want(pay, card(fmt.Sprint(prefix, 10+n), amount, ""), 200, "paid")
			entries = append(entries, fmt.Sprint(prefix, 10+n, " payment.paid ", amount, "-", amount/100))
		}
		return entries
	}
	before = payMany("a", 100)
	f.books.Store = &interrupted{f.store, func() { concurrent = payMany("b", 200) }}
	f.settleToday("", 200, `"amount":1980`)
	f.after(48 * time.Hour)
	equal(t, "the next payout", f.statement("2026-11-21").Payouts[0].Amount, 3960)
	equal(t, "the early statement", f.entries("2026-11-20"), before)
	equal(t, "the next statement", f.entries("2026-11-21"), concurrent)
	book, _, err := f.store.Local(t.Context(), store.BookAccount("shop"))
	must(t, err)
	equal(t, "counters that are left", strings.Contains(fmt.Sprint(book.Counters), "unbooked") || strings.Contains(fmt.Sprint(book.Counters), "open"), false)
}

// olderBooker writes batches as an older release does.
type olderBooker struct {
	books.Documents
	t *testing.T
}

func (d olderBooker) Commit(ctx context.Context, changes ...store.Change) error {
	for i := range changes {
		changes[i] = asOlderRelease(d.t, changes[i])
	}
	return d.Documents.Commit(ctx, changes...)
}

func TestAnEarlySettlementDefersNothingThatAnOlderReleaseHasPostedOrBooked(t *testing.T) {
	olderPosts := func(f *joinedFixture) { f.forgetRecords() }
	olderBooks := func(f *joinedFixture) {
		f.books.Store = olderBooker{f.store, f.t}
		f.booked(sums{"channel:cheap": -500, "fees": 5, "merchant": 495})
		f.books.Store = f.store
	}
	for name, older := range map[string]func(*joinedFixture){"posts": olderPosts, "books": olderBooks} {
		for _, later := range []int{0, 1} {
			t.Run(fmt.Sprint(name, later), func(t *testing.T) {
				f := newBusinessDay(t, nil)
				f.want(pay, card("1", 500, ""), 200, "paid")
				older(f)
				if later > 0 {
					f.want(pay, card("2", 500, ""), 200, "paid")
				}
				f.settleToday("", 200, fmt.Sprintf(`"amount":%d,"carried_out"`, 495*(1+later)))
				equal(t, "entries", len(f.entries("2026-11-20")), 1+later)
			})
		}
	}
}

func TestAnOlderStatementIsCheckedAgainstItsLines(t *testing.T) {
	f := newBusinessDay(t, nil)
	f.want(pay, card("before", 100, ""), 200, "paid")
	f.settleToday("", 200, "")
	f.want(pay, card("same millisecond", 200, ""), 200, "paid")
	f.after(48 * time.Hour)
	f.statement("2026-11-21")
	f.forgetRecords()
	equal(t, "the early statement", f.entries("2026-11-20"), []string{"before payment.paid 100-1"})
	equal(t, "the next statement", f.entries("2026-11-21"), []string{"same millisecond payment.paid 200-2"})
	f.alter("gateway", "DELETE FROM gateway_listing WHERE tie <> 0")
	equal(t, "without its entries", f.entries("2026-11-20"), []string{"difference 100-1"})
}

func TestCellsStayTextInASpreadsheet(t *testing.T) {
	f := newBusinessDay(t, nil)
	cells := map[string]string{
		"=1+1": "'=1+1", "a;@SUM(A1)": "a;'@SUM(A1)", "007": "'007", "20261120123456789012": "'20261120123456789012", "1e5": "'1e5", "1-2": "'1-2", "'a": "''a", "42": "42", "订单<b>": "订单<b>",
	}
	for orderNo := range cells {
		f.want(pay, card(orderNo, 100, ""), 200, "paid")
	}
	f.settleToday("", 200, "")
	file := f.private("GET /merchants/shop/settlements/2026-11-20/entries?format=csv", "", 200, "")
	for _, cell := range cells {
		equal(t, cell+" in "+file, strings.Contains(file, ","+cell+",,1.00,CNY,1.00,0.01,0.99,CNY,1,"), true)
	}
	f.private("GET /merchants/shop/settlements/2026-11-20?format=html", "", 200, "订单&lt;b&gt;")
	f.want("GET /v1/settlements/2026-11-20/entries?format=html", "", 400, `"field":"format"`)
	f.want("GET /v1/settlements/2026-11-19/entries", "", 404, "")
}
