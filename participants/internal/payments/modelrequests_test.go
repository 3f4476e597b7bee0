package payments

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/channel"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/gateway"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/settings"
	api "github.com/lockstep-tx/lockstep/participants/payment"
)

// This file has the seeded test's steps of buyers and merchants.

func (o *ledgerOrder) reservationID() string { return api.OrderID(o.merchant.name, o.number) }
func (o *ledgerOrder) chargeID() string      { return api.PaymentID(o.merchant.name, o.number) }

func (p *ledgerPayment) id() string {
	return gateway.PaymentID(settings.MerchantID(p.order.merchant.name), p.order.number)
}

func (p *ledgerPayment) channel() string {
	return map[string]string{"card": "cheap", "wechat": "wechat"}[p.method]
}

func isReserved(o *ledgerOrder) bool { return o.reservation == "reserved" }
func hasCharge(o *ledgerOrder) bool  { return o.charge != nil }

// newOrder counts for each merchant, so that the merchants share their numbers.
func (m *model) newOrder(merchant *ledgerMerchant) *ledgerOrder {
	own := slices.DeleteFunc(slices.Clone(m.orders), func(o *ledgerOrder) bool { return o.merchant != merchant })
	o := &ledgerOrder{merchant: merchant, number: fmt.Sprint("o", len(own)), refusals: map[balanceRequest]map[string]bool{}}
	m.orders = append(m.orders, o)
	return o
}

func (m *model) orderWith(suits func(*ledgerOrder) bool) *ledgerOrder {
	if o := oneWith(m, m.orders, suits); o != nil {
		return o
	}
	return m.newOrder(oneOf(m, m.merchants...))
}

// someOrder is a reserved order, any earlier one, or a new one.
func (m *model) someOrder() *ledgerOrder {
	switch m.random.IntN(5) {
	case 0:
		return m.orderWith(isReserved)
	case 1:
		return m.orderWith(func(*ledgerOrder) bool { return true })
	}
	return m.newOrder(oneOf(m, m.merchants...))
}

// paymentWith may return nil.
func (m *model) paymentWith(suits func(*ledgerPayment) bool) *ledgerPayment {
	return m.orderWith(func(o *ledgerOrder) bool { return o.payment != nil && suits(o.payment) }).payment
}

func (m *model) buyerIn(currency string) *ledgerBuyer {
	return oneWith(m, m.buyers, func(b *ledgerBuyer) bool { return b.takes(currency) })
}

// partOf often returns all that is left, or one more.
func (m *model) partOf(left int64) int64 {
	return max(1, oneOf(m, left, left+1, left/2, left/3, left/7, declinedRefund))
}

func someBooks(n int64) []jsonBody { return []jsonBody{{"sku": "book", "n": n}} }

func (m *model) sendOpening() {
	b, balance := oneWith(m, m.buyers, func(b *ledgerBuyer) bool { return !b.isOpen }), oneOf[int64](m, 0, 10_000, 20_000)
	m.private("POST /accounts", jsonBody{"kind": "buyer", "id": b.name, "currency": b.currency, "balance": balance}, m.open(b, balance))
}

func (m *model) sendDeposit() {
	r := funding{buyer: oneOf(m, m.buyers...), number: m.someNumber(), amount: 4 * m.someAmount()}
	m.repeatably(func() {
		m.private("POST /accounts/deposits", jsonBody{"kind": "buyer", "id": r.buyer.name, "deposit_no": r.number, "amount": r.amount}, m.deposit(r))
	})
}

func (m *model) sendWithdrawal() {
	b := oneOf(m, m.buyers...)
	r := funding{buyer: b, number: m.someNumber(), amount: m.partOf(b.balance), isCorrection: m.oneIn(3)}
	body := jsonBody{"kind": "buyer", "id": b.name, "withdrawal_no": r.number, "amount": r.amount, "correction": r.isCorrection}
	m.repeatably(func() { m.private("POST /accounts/withdrawals", body, m.withdraw(r)) })
}

func (m *model) sendTransfer() {
	from := oneOf(m, m.buyers...)
	to := oneWith(m, m.buyers, func(b *ledgerBuyer) bool { return b != from && b.currency == from.currency })
	r := funding{buyer: from, to: to, number: m.someNumber(), amount: m.someAmount()}
	body := jsonBody{"from": from.name, "to": to.name, "transfer_no": r.number, "amount": r.amount, "currency": from.currency}
	m.repeatably(func() { m.private("POST /v1/transfers", body, m.transfer(r)) })
}

// sendStatus tries to close only a buyer with money or a debt.
func (m *model) sendStatus() {
	b := oneWith(m, m.buyers, func(b *ledgerBuyer) bool { return b.isFrozen })
	if b.balance != 0 {
		m.private("POST /accounts/status", jsonBody{"kind": "buyer", "id": b.name, "status": "closed"}, refused)
	}
	status := oneOf(m, "open", "frozen")
	b.isFrozen = b.isOpen && status == "frozen"
	m.private("POST /accounts/status", jsonBody{"kind": "buyer", "id": b.name, "status": status}, acceptedIf(b.isOpen))
}

func (m *model) sendRestock() {
	number, n := m.someNumber(), 1+m.random.Int64N(100)
	m.repeatably(func() {
		m.private("POST /accounts/deposits", jsonBody{"kind": "article", "id": "book", "deposit_no": number, "amount": n}, m.restock(number, n))
	})
}

func (m *model) sendReservation() {
	o, n := m.someOrder(), 1+m.random.Int64N(90)
	body := jsonBody{"merchant": o.merchant.name, "order_no": o.number, "items": someBooks(n), "ttl_seconds": reservationTime.Seconds()}
	m.refuseUnderAlias("POST /v1/orders", body, o)
	m.repeatably(func() { m.private("POST /v1/orders", body, m.reserve(o, n)) })
}

// refuseUnderAlias sometimes sends a request of the balance API with the merchant's other name.
func (m *model) refuseUnderAlias(route string, body jsonBody, o *ledgerOrder) {
	if alias := settings.MerchantID(o.merchant.name); alias != o.merchant.name && m.oneIn(5) {
		body = maps.Clone(body)
		body["merchant"] = alias
		m.private(route, body, refused)
	}
}

func (m *model) sendCancel() {
	o := m.orderWith(isReserved)
	m.repeatably(func() { m.private("POST /v1/orders/"+o.reservationID()+"/cancel", nil, m.cancel(o)) })
}

func (m *model) sendBalancePayment() {
	o := m.someOrder()
	r := balanceRequest{buyer: m.buyerIn(o.merchant.currency), amount: m.someAmount(), paysReservation: o.reservation != "" && !m.oneIn(5)}
	body := jsonBody{"merchant": o.merchant.name, "order_no": o.number, "buyer": r.buyer.name, "amount": r.amount, "currency": r.buyer.currency}
	if r.paysReservation {
		body["order"] = o.reservationID()
	} else if m.oneIn(2) {
		r.articles = 1 + m.random.Int64N(90)
		body["items"] = someBooks(r.articles)
	}
	m.refuseUnderAlias(pay, body, o)
	keys := []string{"", fmt.Sprint("key", m.step), fmt.Sprint("other-key", m.step)}
	m.repeatably(func() {
		key := oneOf(m, keys...)
		m.send(modelCall{route: pay, body: body, key: key}, m.payFromBalance(o, r, key))
	})
}

func (m *model) sendBalanceRefund() {
	o := m.orderWith(hasCharge)
	number, amount, path := m.someNumber(), m.partOf(o.left), "/payments/"+o.chargeID()+"/refunds"
	m.repeatably(func() {
		call := oneOf(m, modelCall{route: "POST " + path}, modelCall{route: "POST /v1" + path}, modelCall{route: "POST /v1" + path, signer: o.merchant})
		call.body = jsonBody{"refund_no": number, "amount": amount}
		m.send(call, m.refundToBalance(o, number, amount))
	})
}

func (m *model) sendReversal() {
	o, number := m.orderWith(hasCharge), m.someNumber()
	body := jsonBody{"merchant": o.merchant.name, "order_no": o.number, "reversal_no": number}
	m.refuseUnderAlias("POST /v1/reversals", body, o)
	m.repeatably(func() { m.private("POST /v1/reversals", body, m.reverse(o, number)) })
}

func (m *model) sendChannelPayment() {
	r := channelRequest{order: m.someOrder(), method: oneOf(m, "card", "card", "card", "wechat"), currency: oneOf(m, "CNY", "CNY", "USD"), amount: m.someAmount()}
	body := jsonBody{"method": r.method, "currency": r.currency, "amount": r.amount, "expires_in": (2 * time.Hour).Seconds()}
	if m.oneIn(4) {
		r.topUp = m.buyerIn(r.currency)
		body["top_up"] = r.topUp.name
	} else if r.order.reservation != "" && !m.oneIn(3) {
		r.reservation = r.order
		body["order"] = r.order.reservationID()
		if m.oneIn(2) {
			r.order = m.newOrder(r.order.merchant)
		}
	}
	body["order_no"] = r.order.number
	if r.method == "card" {
		r.isDeclined = m.oneIn(4)
		r.capturesLater = m.oneIn(5)
		body["card_token"] = map[bool]string{false: goodCard, true: declinedCard}[r.isDeclined]
		body["manual_capture"] = r.capturesLater
	}
	m.repeatably(func() { m.signed(r.order.merchant, pay, body, m.payByChannel(r)) })
}

func (m *model) continuePayment() {
	p := m.paymentWith((*ledgerPayment).isOpen)
	if p == nil {
		return
	}
	switch merchant, route := p.order.merchant, pay+"/"+p.id(); {
	case p.state == "challenged" && m.oneIn(4):
		p.fail()
		m.signed(merchant, route+"/challenge", jsonBody{"passed": false}, refused)
	case p.state == "challenged":
		m.signed(merchant, route+"/challenge", jsonBody{"passed": true}, m.proceed(p))
	case p.state == "authorized":
		m.signed(merchant, route+"/capture", nil, m.proceed(p))
	case p.state == "awaiting_payer":
		notice := channel.Notice{OrderID: p.id() + "p1", Result: channel.Result{State: channel.Paid, Amount: p.amount, Currency: p.currency}}
		m.f.scan(notice.OrderID)
		m.proceed(p)
		m.repeatably(func() { m.signed(merchant, "POST /channels/wechat/callback", notice, accepted) })
	default:
		m.signed(merchant, route+"/capture", nil, acceptedIf(p.capturesLater && p.verdict() == accepted))
	}
}

func (m *model) sendClose() {
	if p := m.paymentWith((*ledgerPayment).isOpen); p != nil {
		m.repeatably(func() { m.signed(p.order.merchant, pay+"/"+p.id()+"/close", nil, p.close()) })
	}
}

func (m *model) sendChannelRefund() {
	if p := m.paymentWith((*ledgerPayment).isCollected); p != nil {
		m.refundPartOf(p)
	}
}

func (m *model) refundPartOf(p *ledgerPayment) {
	number, amount, path := m.someNumber(), m.partOf(p.kept), "/payments/"+p.id()+"/refunds"
	body := jsonBody{"refund_no": number, "amount": amount}
	if other := oneOf(m, m.merchants...); other != p.order.merchant {
		m.signed(other, "POST /v1"+path, body, refused)
	}
	m.repeatably(func() {
		call := oneOf(m, modelCall{route: "POST " + path, body: body}, modelCall{route: "POST /v1" + path, body: body, signer: p.order.merchant})
		m.send(call, m.refundByChannel(p, number, amount, call.signer == nil))
	})
}
