package simulator

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"strconv"
	"strings"

	"github.com/bojanz/currency"

	"github.com/lockstep-tx/lockstep/participants/internal/channel"
	"github.com/lockstep-tx/lockstep/participants/internal/channel/iso8583"
)

const terminalID = "00000001"

func (a *account) listenCard() error {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	a.cardAddress = l.Addr().String()
	a.tasks.Go(func() {
		<-a.ctx.Done()
		a.report(l.Close())
	})
	a.tasks.Go(func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				if a.ctx.Err() == nil {
					a.report(err)
				}
				return
			}
			ctx, hangUp := context.WithCancel(a.ctx)
			a.tasks.Go(func() {
				<-ctx.Done()
				a.report(conn.Close())
			})
			a.tasks.Go(func() {
				defer hangUp()
				if err := a.serveCard(conn); !errors.Is(err, io.EOF) && a.ctx.Err() == nil {
					slog.Warn("simulated acquirer dropped a connection", "account", a.name, "error", err)
				}
			})
		}
	})
	return nil
}

// serveCard answers requests until the connection fails. A repeated request arrives late: after the next request.
func (a *account) serveCard(conn net.Conn) error {
	r := bufio.NewReader(conn)
	var late []iso8583.Message
	for {
		m, err := iso8583.ReadMessage(r)
		if err != nil {
			return err
		}
		if a.inject(LostRequest) {
			continue
		}
		for _, request := range append([]iso8583.Message{m}, late...) {
			if err := a.answerCard(conn, request); err != nil {
				return err
			}
		}
		if late = nil; a.inject(RepeatedRequest) {
			late = append(late, m)
		}
	}
}

func (a *account) answerCard(conn net.Conn, m iso8583.Message) error {
	if len(m.Type) != 4 {
		return errors.New("the message has no type")
	}
	frame, err := a.cardAnswer(m, func() iso8583.Message { return a.decideCard(m, a.inject(RefusedWhileDown)) }).Frame()
	if err != nil || a.inject(LostResponse) {
		return err
	}
	if a.inject(RepeatedResponse) {
		frame = append(frame, frame...)
	}
	_, err = conn.Write(frame)
	return err
}

func (a *account) decideCard(m iso8583.Message, down bool) iso8583.Message {
	if m.Type == iso8583.Network {
		return m.Reply("00")
	}
	if m.Merchant != a.merchantID || m.Terminal != terminalID {
		return m.Reply("03") // invalid merchant
	}
	reversal := m.Type == iso8583.Void || m.Type == iso8583.ReversalAdvice
	amount, err := strconv.ParseInt(m.Amount, 10, 64)
	code := currencyOf(m.Currency)
	if m.OrderID == "" || !reversal && (err != nil || amount <= 0 || code == "") {
		return m.Reply("30") // format error
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	// Whichever request comes first creates the order. Unless it is the authorization, the order is closed, so a delayed authorization fails.
	fresh := order{id: m.OrderID, amount: amount, currency: code, state: channel.Closed}
	switch {
	case m.Type == iso8583.Authorization:
		return a.authorize(m, fresh, down)
	case down:
		return m.Reply("91") // issuer or switch inoperative
	case reversal:
		return reverse(m, a.create(fresh))
	case m.Type == iso8583.Financial && m.Processing == iso8583.ProcessPurchase:
		return a.capture(m, a.create(fresh), amount, code)
	case m.Type == iso8583.Financial && m.Processing == iso8583.ProcessRefund && m.RefundID != "":
		return a.refundCard(m, amount, code)
	}
	return m.Reply("40") // function not supported
}

func (a *account) authorize(m iso8583.Message, fresh order, down bool) iso8583.Message {
	switch {
	case down:
		fresh.state, fresh.code = channel.Unavailable, "91"
	case m.CardToken == "":
		fresh.state, fresh.code = channel.Declined, "14" // invalid card number
	case strings.HasSuffix(m.CardToken, "0002"):
		fresh.state, fresh.code = channel.Declined, "51" // insufficient funds
	default:
		fresh.state = channel.Authorized
	}
	o := a.create(fresh)
	switch {
	case o.code != "":
		return m.Reply(o.code)
	case o.state == channel.Closed:
		return m.Reply("12") // invalid transaction
	case o.amount != fresh.amount || o.currency != fresh.currency:
		return m.Reply("94") // duplicate transmission
	}
	m.Reference, m.Approval = o.reference, o.reference[6:]
	return m.Reply("00")
}

func (a *account) capture(m iso8583.Message, o *order, amount int64, code string) iso8583.Message {
	if o.amount != amount || o.currency != code {
		return m.Reply("13") // invalid amount
	}
	if o.state == channel.Authorized {
		a.collect(o)
	}
	if o.state != channel.Paid {
		return m.Reply("12")
	}
	m.Reference, m.Booked = o.reference, o.time.Format(iso8583.BookedLayout)
	return m.Reply("00")
}

func reverse(m iso8583.Message, o *order) iso8583.Message {
	m.Reference = o.reference
	if o.state == channel.Paid {
		m.Amount, m.Booked = fmt.Sprintf("%012d", o.amount), o.time.Format(iso8583.BookedLayout)
		return m.Reply("21") // no action taken
	}
	if o.state == channel.Authorized {
		o.state = channel.Closed
	}
	return m.Reply("00")
}

func (a *account) refundCard(m iso8583.Message, amount int64, code string) iso8583.Message {
	o := a.order(m.OrderID)
	if o == nil || o.currency != code {
		return m.Reply("25") // original not found
	}
	r, _ := a.refund(o, m.RefundID, amount)
	if r == nil {
		return m.Reply("94")
	}
	if r.state == channel.Declined {
		return m.Reply("13")
	}
	m.Reference, m.Booked = r.reference, r.time.Format(iso8583.BookedLayout)
	return m.Reply("00")
}

// currencyOf returns the letters for a numeric ISO 4217 code, or "".
func currencyOf(numeric string) string {
	for _, code := range currency.GetCurrencyCodes() {
		if n, _ := currency.GetNumericCode(code); n == numeric {
			return code
		}
	}
	return ""
}
