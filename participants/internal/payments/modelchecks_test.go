package payments

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"
)

// This file compares the service's figures with the seeded test's ledger.

// figures leaves out zeros, so that two can be compared.
type figures map[string]int64

func (f figures) add(name string, amount int64) {
	if f[name] += amount; f[name] == 0 {
		delete(f, name)
	}
}

func (m *model) compareBalances() {
	var got struct{ Balances figures }
	m.get("/balances", &got)
	for _, b := range m.buyers {
		equal(m.t, "the balance of "+b.name, got.Balances["buyer "+b.name], b.balance)
	}
	equal(m.t, "the free stock", got.Balances["article book"], m.stock.Free)
}

// completeOrders runs the job that sells the reservations of channel payments, and releases the expired ones.
func (m *model) completeOrders() {
	const round = 100 * time.Millisecond
	ctx, stop := context.WithTimeout(m.t.Context(), 5*round/2) // It releases a reservation in its second round.
	defer stop()
	m.f.Balances.Settle(ctx, round)
	for _, o := range m.orders {
		m.expire(o)
	}
	m.f.private("GET /state", "", http.StatusOK, fmt.Sprintf(`"free":%d,"held":%d,"sold":%d`, m.stock.Free, m.stock.Held, m.stock.Sold))
}

// bookAndCompare is rare, so settings change and days end while payments are not booked.
func (m *model) bookAndCompare() {
	m.note("booking runs")
	_, err := m.f.books.PostOpening(m.t.Context())
	must(m.t, err)
	_, err = m.f.books.BookOnce(m.t.Context())
	must(m.t, err)
	for _, merchant := range m.merchants {
		m.compareBook(merchant)
	}
	m.compareReport(m.yesterday())
	m.compareReport(m.today())
	m.completeOrders()
	for _, path := range []string{"/state", "/gateway/state"} {
		var state struct{ Faults []string }
		m.get(path, &state)
		equal(m.t, "the faults in "+path, state.Faults, []string{})
	}
}

func (m *model) compareBook(merchant *ledgerMerchant) {
	var book struct {
		Balances map[string]figures
		Unbooked int64
	}
	m.get("/merchants/"+m.eitherName(merchant)+"/balances", &book)
	for account, byDay := range map[string]figures{"merchant": merchant.unsettled, "payouts": merchant.payouts} {
		var want int64
		for _, amount := range byDay {
			want += amount
		}
		equal(m.t, "the account "+account+" of "+merchant.name, book.Balances[account][merchant.currency], want)
	}
	equal(m.t, "the unbooked income of "+merchant.name, book.Unbooked, 0)
}

// reportFigures returns the ledger's opening and closing figures of a day, and the sums of its entries.
func (l *ledger) reportFigures(day string) figures {
	all := figures{}
	for _, p := range l.postings {
		if p.day > day {
			continue
		}
		for _, part := range []string{"closing", map[bool]string{false: "opening", true: "entries"}[p.day == day]} {
			all.add(part+" "+p.currency+" "+p.column, p.amount)
			if slices.Contains([]string{"channels", "bank", "payouts", "exchange", "brought_forward"}, p.column) {
				all.add(part+" "+p.currency+" money", p.amount)
			}
		}
	}
	return all
}

// addRow adds the amounts of a row of the report.
func (f figures) addRow(part string, currency any, row jsonBody) {
	for column, value := range row {
		if amount, isNumber := value.(float64); isNumber && column != "count" && column != "fee_version" {
			f.add(fmt.Sprintf("%s %s %s", part, currency, column), int64(amount))
		}
	}
}

func (m *model) compareReport(day string) {
	var report struct {
		Faults     []string
		Entries    []jsonBody
		Currencies []struct {
			Currency         string
			Opening, Closing jsonBody
			Movements        []jsonBody
		}
	}
	m.get("/reports/"+day, &report)
	m.get("/reports/"+day+"/entries", &report)
	got, movements := figures{}, figures{}
	for _, entry := range report.Entries {
		got.addRow("entries", entry["currency"], entry)
	}
	entries := maps.Clone(got)
	for _, sheet := range report.Currencies {
		got.addRow("opening", sheet.Currency, sheet.Opening)
		got.addRow("closing", sheet.Currency, sheet.Closing)
		for _, movement := range sheet.Movements {
			movements.addRow("entries", sheet.Currency, movement)
		}
	}
	for name, amount := range m.reportFigures(day) {
		got.add(name, -amount)
	}
	equal(m.t, "the report of "+day+" less the ledger", got, figures{})
	equal(m.t, "its movements against its entries", movements, entries)
	equal(m.t, "its faults", report.Faults, []string{})
}

// comparePayouts reads each settlement as the merchant or as an operator.
func (m *model) comparePayouts(cycle string) {
	for _, merchant := range m.merchants {
		call := oneOf(m, modelCall{route: "GET /v1", signer: merchant}, modelCall{route: "GET /merchants/" + m.eitherName(merchant)})
		call.route += "/settlements/" + cycle
		payout, isSettled := merchant.payouts[cycle]
		answer := m.send(call, acceptedIf(isSettled))
		if !isSettled {
			continue
		}
		var statement struct {
			Payouts []struct {
				Currency string
				Amount   int64
			}
		}
		m.decode(answer, &statement)
		got, want := figures{}, figures{}
		want.add(merchant.currency, payout)
		for _, part := range statement.Payouts {
			got.add(part.Currency, part.Amount)
		}
		equal(m.t, "the payout of "+merchant.name+" for "+cycle, got, want)
		call.route += "/entries"
		if entries := m.send(call, accepted).Body.String(); strings.Contains(entries, `"type":"difference"`) {
			m.t.Fatalf("the entries do not explain the payout of %s for %s: %s", merchant.name, cycle, entries)
		}
	}
}

// compareDayEnd requires one open case for each wrong line that no operator has ended, and no other.
func (m *model) compareDayEnd() {
	m.private("GET /day-end/days/"+m.yesterday(), nil, accepted)
	m.comparePayouts(m.yesterday())
	var listed struct{ Cases []struct{ ID, Key string } }
	m.get("/day-end/cases", &listed)
	surplus, ids := figures{}, map[string]string{}
	for _, c := range listed.Cases {
		surplus.add(c.Key, 1)
		ids[c.Key] = c.ID
	}
	for _, line := range m.lines {
		if line.differs() && line.ending == "" {
			surplus.add(line.key(), -1)
			m.caseIDs[line] = ids[line.key()]
		}
	}
	equal(m.t, "the open cases less the ledger's", surplus, figures{})
}

func (m *model) readOrder() {
	type view struct {
		State    string
		Refunded int64
	}
	o := m.orderWith((*ledgerOrder).isTaken)
	read := func(id string) (got view) {
		m.decode(m.send(oneOf(m, modelCall{route: "GET /payments/" + id}, modelCall{route: "GET /v1/payments/" + id, signer: o.merchant}), accepted), &got)
		return got
	}
	if o.reservation != "" {
		var got view
		m.get("/v1/orders/"+o.reservationID(), &got)
		equal(m.t, "the state of "+o.reservationID(), strings.Replace(got.State, "paying", "reserved", 1), o.reservation)
	}
	if o.charge != nil {
		equal(m.t, "the refunds of "+o.chargeID(), read(o.chargeID()).Refunded, o.charge.amount-o.left)
		m.private("GET /v1/payments/"+o.chargeID(), nil, accepted)
		m.private("GET /v1/payments/"+o.chargeID()+"/refunds", nil, accepted)
	}
	if p := o.payment; p != nil {
		got := read(p.id())
		equal(m.t, p.id()+" reads paid", got.State == "paid", p.isCollected())
		equal(m.t, "the refunds of "+p.id(), got.Refunded, p.refunded)
	}
}

// readLists compares a buyer's history with the ledger. The other answers need only follow their OpenAPI documents.
func (m *model) readLists() {
	merchant, buyer := oneOf(m, m.merchants...), oneOf(m, m.buyers...)
	name := m.eitherName(merchant)
	for _, path := range []string{
		"/merchants", "/merchants/" + name + "/settlements", "/merchants/" + name + "/versions/1", "/merchants/" + merchant.name + "/days",
		"/payments?merchant=" + name, "/v1/payments", "/settings/versions/1", "/channels", "/channels/cheap/orders?day=" + m.today(), "/messages", "/audit",
	} {
		m.private("GET "+path, nil, accepted)
	}
	for _, path := range []string{"/v1/payments", "/v1/balance", "/v1/settlements", "/v1/signing-key"} {
		m.signed(merchant, "GET "+path, nil, accepted)
	}
	m.private("GET /buyers/"+buyer.name, nil, acceptedIf(buyer.isOpen))
	if !buyer.isOpen {
		return
	}
	var history struct{ Entries []struct{ Amount int64 } }
	m.get("/buyers/"+buyer.name+"/history?limit=500", &history)
	var sum int64
	for _, movement := range history.Entries {
		sum += movement.Amount
	}
	equal(m.t, "the sum of the history of "+buyer.name, sum, buyer.balance)
}
