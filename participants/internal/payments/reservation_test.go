package payments

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/messages"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
	api "github.com/lockstep-tx/lockstep/participants/payment"
)

func (f *joinedFixture) reserve(orderNo string, ttlSeconds int) (id string) {
	f.t.Helper()
	f.private("POST /v1/orders", fmt.Sprintf(`{"merchant":"shop","order_no":%q,"items":[{"sku":"book","n":2}],"ttl_seconds":%d}`, orderNo, ttlSeconds), 200, "reserved")
	return api.OrderID("shop", orderNo)
}

// awaitStock runs the orders' follow-ups until the books have these numbers.
func (f *joinedFixture) awaitStock(free, held, sold int) {
	f.t.Helper()
	ctx, stop := context.WithCancel(f.t.Context())
	stopped := make(chan struct{})
	go func() { f.Balances.Settle(ctx, time.Millisecond); close(stopped) }()
	defer func() { stop(); <-stopped }()
	want := fmt.Sprintf(`"free":%d,"held":%d,"sold":%d`, free, held, sold)
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(10 * time.Millisecond) {
		state := f.private("GET /state", "", 200, "")
		if strings.Contains(state, want) && strings.Contains(state, `"settled":true,"faults":[]`) {
			return
		} else if time.Now().After(deadline) {
			f.t.Fatalf("%s, want %s", state, want)
		}
	}
}

func TestAChannelPaymentSellsTheOrdersReservation(t *testing.T) {
	f := newJoined(t)
	named, unnamed := f.reserve("1", 3600), f.reserve("2", 3600)
	for range 2 {
		f.want(pay, card("1", 500, fmt.Sprintf(`,"order":%q`, named)), 200, "paid")
		f.want(pay, card("2", 500, ""), 200, "paid")
	}
	for _, id := range []string{named, unnamed} {
		f.private("GET /v1/orders/"+id, "", 200, `"state":"sold"`)
		f.private("POST /v1/orders/"+id+"/cancel", "", 409, "order_taken")
	}
	f.awaitStock(996, 0, 4)
}

func TestAReservationOutlivesItsTimeWhileAChannelPaymentIsOpen(t *testing.T) {
	f := newJoined(t)
	paying := f.reserve("1", 1)
	f.want(pay, wallet("1"), 202, "awaiting_payer")
	expired := f.reserve("2", 1)
	f.awaitStock(998, 2, 0)
	f.private("GET /v1/orders/"+paying, "", 200, `"state":"paying"`)
	f.private("POST /v1/orders/"+paying+"/cancel", "", 409, "order_taken")
	f.want(pay, card("2", 500, fmt.Sprintf(`,"order":%q`, expired)), 422, "order_gone")
	f.want(pay, card("3", 500, fmt.Sprintf(`,"order":%q`, api.OrderID("shop", "3"))), 422, "order_gone")
	f.want(pay, card("3", 500, fmt.Sprintf(`,"order":%q`, paying)), 409, "duplicate_order")
	f.want(pay, card("3", 500, fmt.Sprintf(`,"order":%q`, api.OrderID("other", "1"))), 400, api.OrderID("shop", "3"))

	f.want(on("1", "close"), "", 200, "closed")
	f.after(2 * time.Second)
	f.awaitStock(1000, 0, 0)
}

func TestAReservationIsSoldAtItsExpiryAfterARestart(t *testing.T) {
	f := newJoined(t)
	f.formats["payments"] = 4
	id := f.reserve("1", 1)
	f.want(pay, card("1", 500, fmt.Sprintf(`,"order":%q`, id)), 400, "--upgrade-format")
	f.want(pay, card("1", 500, ""), 200, "paid")
	f.reserve("2", 1)
	f.awaitStock(998, 2, 0) // The older format has kept the stock reserved, and the process has forgotten the order.
	f.formats["payments"] = 5
	f.awaitStock(998, 0, 2)
}

func TestAnotherCardPaysAReservationOnce(t *testing.T) {
	f := newJoined(t)
	order := fmt.Sprintf(`,"order":%q`, f.reserve("1", 3600))
	f.reserve("taken", 3600)
	f.want(pay, strings.Replace(card("1", 500, order), goodCard, declinedCard, 1), 422, "declined")
	f.want(pay, card("taken", 500, order), 409, "order_reserved")
	f.want(pay, card("2", 500, order), 200, "paid")
	f.want(pay, card("3", 500, order), 409, "duplicate_order")
	for _, orderNo := range []string{"1", "2"} {
		f.private(pay, fromBalance(orderNo, 500, ""), 409, "duplicate_order")
	}
	f.awaitStock(996, 2, 2)
	f.booked(sums{"channel:cheap": -500, "fees": 5, "merchant": 495})
	booked, err := messages.OfBatch(t.Context(), f.store, store.BatchAccount("shop", 1))
	must(t, err)
	equal(t, "the message's articles", string(store.Encode(booked[0].Items)), `[{"sku":"book","n":2}]`)
}

func TestATopUpSellsNoReservation(t *testing.T) {
	f := newJoined(t)
	f.audited.Store(false)
	for _, format := range []uint32{5, 6} {
		f.formats["payments"] = format
		reserved, toppedUp := fmt.Sprint("reserved ", format), fmt.Sprint("topped up ", format)
		f.reserve(reserved, 3600)
		f.want(pay, card(reserved, 1, `,"top_up":"ann"`), 409, "order_reserved")
		f.want(pay, card(toppedUp, 1, `,"top_up":"ann"`), 200, "paid")
		f.private("POST /v1/orders", `{"merchant":"shop","order_no":"`+toppedUp+`","items":[{"sku":"book","n":1}]}`, 409, "duplicate_order")
	}
	f.awaitStock(996, 4, 0)
}
