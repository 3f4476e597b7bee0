package payments

import (
	"encoding/json"
	"fmt"
	"maps"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/channel"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/core"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/signing"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/tasks"
)

// This file has the seeded test's steps of operators, and its day ends.

func (m *model) changeSettings() {
	m.ledgerSettings = ledgerSettings{
		rates:          map[string]int64{"USD": 65_000 + m.random.Int64N(10_000), "CNY": 1300 + m.random.Int64N(200)},
		challengeAbove: 2400 + m.random.Int64N(600), isManual: m.oneIn(3), requiresReconciliation: m.oneIn(2),
	}
	decimal := func(rate int64) string { return fmt.Sprintf("%d.%04d", rate/par, rate%par) }
	var body jsonBody
	must(m.t, json.Unmarshal([]byte("{"+baseSettings+"}"), &body))
	body["rates"] = jsonBody{"USD/CNY": decimal(m.rates["USD"]), "CNY/USD": decimal(m.rates["CNY"])}
	body["risk"] = []jsonBody{{"name": "large", "when": fmt.Sprint("amount > ", m.challengeAbove), "action": "challenge"}}
	body["routes"] = []jsonBody{{"name": "cards", "when": "method == 'card'", "channels": []string{"cheap"}}}
	body["manual_day_end"] = m.isManual
	body["require_reconciliation"] = m.requiresReconciliation
	m.private(oneOf(m, "PUT", "PATCH")+" /settings", body, accepted)
}

func (m *model) changeMerchant() {
	merchant := oneWith(m, m.merchants, func(merchant *ledgerMerchant) bool { return merchant.isDisabled })
	m.saveMerchant(oneOf(m, "PUT", "PATCH")+" /merchants/"+m.eitherName(merchant), merchant)
}

func (m *model) saveMerchant(route string, merchant *ledgerMerchant) {
	key, err := signing.PublicKeyText(m.f.key)
	must(m.t, err)
	merchant.ledgerTerms = ledgerTerms{cardPoints: m.random.Int64N(900), otherPoints: m.random.Int64N(900), fixed: m.random.Int64N(150), isDisabled: m.oneIn(6)}
	m.private(route, jsonBody{
		"public_keys": []string{key}, "currency": merchant.currency, "top_ups": true, "disabled": merchant.isDisabled,
		"fee":         jsonBody{"basis_points": merchant.otherPoints, "fixed": jsonBody{merchant.currency: merchant.fixed}},
		"method_fees": jsonBody{"card": jsonBody{"basis_points": merchant.cardPoints}},
	}, accepted)
}

func (m *model) saveWhatWasRead() {
	path := "/merchants/" + m.eitherName(oneOf(m, m.merchants...))
	if m.oneIn(4) {
		path = "/settings"
	}
	var read, saved jsonBody
	m.get(path, &read)
	m.decode(m.private("PUT "+path, read, accepted), &saved)
	equal(m.t, "the saved "+path, saved, read)
}

func (m *model) sendHold() {
	merchant := oneWith(m, m.merchants, func(merchant *ledgerMerchant) bool { return merchant.isHeld })
	merchant.isHeld = m.oneIn(2)
	m.private("POST /merchants/"+m.eitherName(merchant)+"/hold", jsonBody{"held": merchant.isHeld, "reason": "review"}, accepted)
	m.private("POST /merchants/"+m.eitherName(merchant)+"/refund-limit", jsonBody{"max_debt": 1_000_000, "reason": "more than it takes"}, accepted)
}

func (m *model) sendAdjustment() {
	r := adjustmentRequest{number: m.someNumber(), amount: oneOf[int64](m, -1, 1) * m.someAmount(), fee: oneOf[int64](m, 0, 0, 0, 15, -15)}
	if p := m.paymentWith(func(p *ledgerPayment) bool { return !p.isOpen() }); p != nil && m.oneIn(2) {
		r.payment = p
		r.amount = oneOf[int64](m, -1, -1, 1) * m.partOf(p.amount)
		m.postAdjustment(r, jsonBody{"payment": p.id(), "type": map[bool]string{true: "chargeback", false: "correction"}[r.amount < 0]})
		return
	}
	r.currency = oneOf(m, "CNY", "USD")
	body := jsonBody{"currency": r.currency}
	if r.isFromChannel = m.oneIn(2); r.isFromChannel {
		body["channel"] = "cheap"
	}
	switch m.random.IntN(3) {
	case 0:
		r.merchant = oneOf(m, m.merchants...)
	case 1:
		r.buyer = m.buyerIn(r.currency)
		body["buyer"] = r.buyer.name
	}
	m.postAdjustment(r, body)
}

func (m *model) postAdjustment(r adjustmentRequest, body jsonBody) {
	maps.Copy(body, jsonBody{"adjustment_no": r.number, "amount": r.amount, "fee": r.fee, "reason": "ticket"})
	m.repeatably(func() {
		if r.merchant != nil {
			body["merchant"] = m.eitherName(r.merchant)
		}
		if r.fee < 0 { // Only booked fees can be returned.
			_, err := m.f.books.BookOnce(m.t.Context())
			must(m.t, err)
		}
		want := m.adjust(r)
		m.private("POST /adjustments", body, want)
		if want == accepted {
			var stored struct{ Amount int64 }
			m.get("/adjustments/"+r.number, &stored)
			equal(m.t, "adjustment "+r.number, stored.Amount, r.amount)
		}
	})
}

func (m *model) sendCaseAction() {
	line := oneWith(m, m.lines, func(line *statementLine) bool { return line.hasCase && line.ending == "" })
	if line == nil || m.caseIDs[line] == "" {
		return
	}
	path := "/day-end/cases/" + m.caseIDs[line]
	m.private("GET "+path, nil, accepted)
	if m.oneIn(6) {
		r := adjustmentRequest{number: m.someNumber(), payment: line.payment, line: line, amount: line.listed - line.recorded}
		m.postAdjustment(r, jsonBody{"case": m.caseIDs[line]})
		return
	}
	action := oneOf(m, "book", "book", "book", "reverse", "reverse", "reverse", "close")
	m.repeatably(func() {
		m.private("POST "+path, jsonBody{"action": action, "reason": "ticket"}, m.endCase(line, action))
	})
	if m.oneIn(2) {
		m.refundPartOf(line.payment)
	}
}

// resolveLostRefund loses the channel's answer to a refund, which an operator then decides.
func (m *model) resolveLostRefund() {
	const amount = 20
	p := m.paymentWith((*ledgerPayment).isCollected)
	if p == nil || p.refundable() < amount || p.topUp != nil {
		return
	}
	m.f.losing(map[string]loss{p.channel() + " refund": responseLost})
	number, route := fmt.Sprint("lost", m.step), fmt.Sprintf("POST /payments/%sr%d/resolve", p.id(), len(p.refunds)+1)
	m.signed(p.order.merchant, pay+"/"+p.id()+"/refunds", jsonBody{"refund_no": number, "amount": amount}, pending)
	m.f.Wait(m.t.Context())
	m.f.losing(nil)
	m.private(route, jsonBody{"action": "hold", "reason": "no answer"}, accepted)
	action := oneOf(m, "succeeded", "failed")
	p.refunds[number] = m.addLine(p, len(p.refunds)+1, -amount, action == "succeeded")
	m.advance(tasks.Timeout)
	m.repeatably(func() { m.private(route, jsonBody{"action": action, "reason": "ticket"}, accepted) })
}

// sendRepairs uses the routes that must move no money while nothing is lost.
func (m *model) sendRepairs() {
	m.private("POST /messages/resend", jsonBody{}, accepted)
	o := m.orderWith(hasCharge)
	m.private("POST /merchants/"+m.eitherName(o.merchant)+"/earlier-income", jsonBody{"reason": "check"}, pending)
	if o.charge != nil {
		var charge struct{ Gid string }
		m.decode(m.private(pay+"/"+o.chargeID()+"/ask", nil, accepted), &charge)
		m.private("POST /accounts/replays", jsonBody{"account": core.OrderID(o.merchant.name, o.number), "gid": charge.Gid}, accepted)
	}
}

func (m *model) sendSettlement() {
	merchants, cycle, waiver := m.merchants, oneOf(m, m.today(), m.yesterday()), oneOf(m, "", "urgent")
	body := jsonBody{"cycle": cycle, "early": true, "waiver": waiver}
	if !m.oneIn(3) {
		merchants = []*ledgerMerchant{oneOf(m, merchants...)}
		body["merchant"] = m.eitherName(merchants[0])
	}
	m.repeatably(func() {
		want := accepted
		for _, merchant := range merchants {
			if m.settle(merchant, cycle, waiver != "") == refused {
				want = refused
			}
		}
		m.private("POST /settlements", body, want)
		m.comparePayouts(cycle)
	})
}

func (m *model) sendDayEnd() {
	settles := m.oneIn(2)
	m.private("POST /day-end", jsonBody{"day": m.yesterday(), "settle": settles}, accepted)
	m.endYesterday(settles)
	m.compareDayEnd()
}

func (m *model) endDueDay() {
	m.note("the automatic day end runs")
	must(m.t, m.f.tick(0))
	m.endYesterday(!m.isManual)
	m.compareDayEnd()
	m.bookAndCompare()
}

// passNight lets the open channel payments expire. It books nothing.
func (m *model) passNight() {
	m.advance(24*time.Hour - 3*time.Minute) // Some of the reservations expire during the next day.
	m.note("it is %s", m.today())
	m.f.after(0)
	for _, o := range m.orders {
		if o.payment != nil && o.payment.isOpen() {
			o.payment.fail()
		}
	}
}

// distort sometimes makes a statement list a failure as paid, omit a line, or give another amount.
func (m *model) distort(line *statementLine) {
	switch {
	case line.recorded == 0 && m.oneIn(2):
		line.listed = line.amount
	case line.recorded != 0 && m.oneIn(3):
		line.listed = oneOf(m, 0, 0, 0, line.amount/2, line.amount*2)
	default:
		return
	}
	m.note("the statement will have %d instead of %d for %s", line.listed, line.recorded, line.key())
}

// key is the order's number at its channel, with the refund's after a slash.
func (line *statementLine) key() string {
	if line.refund > 0 {
		return fmt.Sprintf("%sp1/%[1]sr%d", line.payment.id(), line.refund)
	}
	return line.payment.id() + "p1"
}

func (m *model) statement(name, day string) (channel.File, error) {
	var text []byte
	var count, sum int64
	for _, line := range m.lines {
		if line.day != day || line.payment.channel() != name || line.listed == 0 {
			continue
		}
		order, refund, isRefund := strings.Cut(line.key(), "/")
		state := map[bool]string{false: "SALE", true: "REFUND"}[isRefund]
		text = fmt.Appendf(text, "%s,%s,%s,%d,%s,%d\n", state, order, refund, line.listed, line.payment.currency, line.unix)
		count++
		sum += line.listed
	}
	if count == 0 {
		return channel.File{}, channel.ErrEmptyDay
	}
	return channel.File{Name: strings.ReplaceAll(day, "-", "") + ".csv", Data: fmt.Appendf(text, "T,%d,%d\n", count, sum)}, nil
}
