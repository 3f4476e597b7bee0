package payments

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/channel"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/gateway"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
)

func TestACardIsChargedOnce(t *testing.T) {
	f := newFixture(t)
	var wg sync.WaitGroup
	for range 6 {
		wg.Go(func() { f.send(pay, card("1", 1000, "")) })
	}
	wg.Wait()
	v := f.want(pay, card("1", 1000, ""), 200, `"state":"paid"`)
	equal(t, "attempts", states(v), []string{"cheap paid"})
	equal(t, "authorizations", f.count("cheap start"), 1)
	equal(t, "legs", v.Legs, []accounting.Leg{{Account: "channel:cheap", Currency: "CNY", Amount: -1000}, {Account: "merchant", Currency: "CNY", Amount: 990}, {Account: "fees", Currency: "CNY", Amount: 10}})
	f.want(pay, card("1", 1001, ""), 409, "duplicate_order")
	f.want(on("1", "close"), "", 409, "already_paid")
	f.want(pay, strings.Replace(card("2", 5, ""), goodCard, declinedCard, 1), 422, `"reason":"declined"`)
	equal(t, "calls of the second channel after a decline", f.count("dear start"), 0)
	if text := f.operator("GET /payments/"+v.Attempts[0].OrderID, "", 200, v.ID); strings.Contains(text, goodCard) {
		t.Errorf("a response has the card token: %s", text)
	}
	f.balanced()
}

func TestAPaymentProceedsIfItsClientLeavesDuringTheCommit(t *testing.T) {
	f := newFixture(t)
	ctx, leave := context.WithCancel(t.Context())
	defer leave()
	f.coordinator.crash = func() (before, after bool) {
		leave()
		return false, false
	}
	serve(f.PublicHandler(), f.request("shop", pay, card("1", 1000, "")).WithContext(ctx))
	equal(t, "attempts", states(f.want(pay, card("1", 1000, ""), 200, "")), []string{"cheap paid"})
	f.balanced()
}

func TestNoSecondChannelWhileTheFirstIsUnknown(t *testing.T) {
	f := newFixture(t)
	f.losing(map[string]loss{"cheap start": responseLost, "cheap close": requestLost})
	f.want(pay, card("1", 1000, `,"expires_in":86400`), 202, "lost_response")
	f.after(time.Hour)
	f.losing(map[string]loss{"cheap close": notSent})
	equal(t, "attempts", states(f.want(pay, card("1", 1000, `,"expires_in":86400`), 202, "")), []string{"cheap closing"})
	equal(t, "calls of the second channel", f.count("dear start"), 0)
	f.losing(nil)
	f.after(time.Minute)
	equal(t, "attempts", states(f.get("1")), []string{"cheap closed", "dear paid"})
	f.balanced()
}

func TestALostCaptureIsRepeatedAndNeverReversed(t *testing.T) {
	f := newFixture(t)
	f.losing(map[string]loss{"cheap capture": responseLost})
	f.want(pay, card("1", 1000, ""), 202, "capturing")
	f.want(on("1", "close"), "", 202, "capturing")
	f.after(time.Hour) // It has expired, too.
	f.losing(nil)
	f.after(time.Minute)
	equal(t, "attempts", states(f.get("1")), []string{"cheap paid"})
	equal(t, "reversals", f.count("cheap close"), 0)
	f.balanced()
}

func TestAnAuthorizationThatArrivesAfterItsReversalIsVoided(t *testing.T) {
	f := newFixture(t)
	sent, release, answered := make(chan bool), make(chan bool), make(chan bool)
	f.lose = func(name, method string) loss {
		if name+method == "cheapstart" {
			close(sent)
			<-release
		}
		return delivered
	}
	go func() { f.send(pay, card("1", 1000, "")); close(answered) }()
	<-sent
	f.want(pay, card("1", 1000, ""), 202, "starting")
	f.clockMS.Add(time.Minute.Milliseconds())
	must(t, f.visitNow(t.Context(), gateway.PaymentAccount(gateway.PaymentID("shop", "1"))))
	close(release)
	<-answered
	f.Wait(f.t.Context())
	equal(t, "attempts", states(f.get("1")), []string{"cheap closed", "dear paid"})
	equal(t, "open authorizations", f.in(channel.Authorized), nil)
	f.balanced()
}

func TestManualCaptureAndVoid(t *testing.T) {
	f := newFixture(t)
	for _, no := range []string{"captured", "voided", "expired"} {
		f.want(pay, card(no, 1000, `,"manual_capture":true`), 202, `"state":"authorized"`)
	}
	f.want(on("captured", "refunds"), `{"refund_no":"r","amount":1}`, 409, "wrong_state")
	f.want(on("captured", "capture"), `{"amount":500}`, 400, "amount")
	for range 2 {
		f.want(on("captured", "capture"), "", 200, `"state":"paid"`)
		f.want(on("voided", "close"), "{}", 200, "closed_by_merchant")
	}
	f.want(on("voided", "capture"), "", 409, "wrong_state")
	f.after(time.Hour)
	equal(t, "reason", f.get("expired").Reason, "expired")
	equal(t, "voids", len(f.in(channel.Closed)), 2)
	f.balanced()
}

func (f *fixture) notice(name, orderID string, amount, status int) {
	f.t.Helper()
	body := fmt.Sprintf(`{"OrderID":%q,"State":"paid","Amount":%d,"Currency":"CNY"}`, orderID, amount)
	f.check("callback", serve(f.PublicHandler(), httptest.NewRequest("POST", "/channels/"+name+"/callback", strings.NewReader(body))), status, "")
}

func TestWalletPayments(t *testing.T) {
	f := newFixture(t)
	order := map[string]string{}
	for _, no := range []string{"callback", "query", "race", "unpaid"} {
		if order[no] = f.want(pay, wallet(no), 202, "awaiting_payer").PayURL; no != "unpaid" {
			f.scan(order[no])
		}
	}
	f.notice("wechat", order["callback"], 499, 500)
	f.notice("cheap", order["callback"], 500, 500)
	f.notice("wechat", "foreign", 500, 500)
	equal(t, "state after wrong callbacks", f.get("callback").State, gateway.AwaitingPayer)
	f.notice("wechat", order["callback"], 500, 200)
	f.notice("wechat", order["callback"], 500, 200)
	equal(t, "state after the callback", f.get("callback").State, gateway.Paid)
	f.want(on("race", "close"), "", 409, "already_paid")
	f.after(2 * time.Second)
	equal(t, "states", []gateway.State{f.get("query").State, f.get("unpaid").State}, []gateway.State{gateway.Paid, gateway.AwaitingPayer})
	f.after(time.Hour)
	if v := f.get("unpaid"); v.State != gateway.Closed || v.PayURL != "" {
		t.Errorf("after the expiry: %+v", v)
	}
	f.notice("wechat", order["unpaid"], 500, 500)
	f.balanced()
}

func TestAPaymentThatACloseReturnsIsNotCredited(t *testing.T) {
	f := newFixture(t)
	order := f.want(pay, wallet("1"), 202, "").PayURL
	f.losing(map[string]loss{"wechat close": requestLost})
	f.want(on("1", "close"), "", 202, "closing")
	f.scan(order)
	f.notice("wechat", order, 500, 200)
	f.after(time.Minute)
	equal(t, "state while the close may be in flight", f.get("1").State, gateway.Processing)
	f.losing(nil)
	f.want(on("1", "close"), "", 200, channel.CodeRefundedByClose)
	f.notice("wechat", order, 500, 200)
	f.operator("GET /channels/wechat/orders?day=2026-11-20", "", 200, order+","+order+",500,CNY,paid")
	f.balanced()
}

func TestRefunds(t *testing.T) {
	f := newFixture(t)
	f.want(pay, card("1", 1000, ""), 200, "")
	f.losing(map[string]loss{"cheap refund": responseLost})
	f.want(on("1", "refunds"), `{"refund_no":"a","amount":600}`, 202, "processing")
	f.want(on("1", "refunds"), `{"refund_no":"b","amount":600}`, 422, "400 of the payment")
	f.want(on("1", "refunds"), `{"refund_no":"a","amount":100}`, 409, "duplicate_refund")
	f.losing(nil)
	f.after(time.Minute)
	f.want(on("1", "refunds"), `{"refund_no":"a","amount":600}`, 200, `"state":"refunded"`)
	f.want(on("1", "refunds"), `{"refund_no":"declined","amount":13}`, 422, `"state":"failed"`)
	f.want(on("1", "refunds"), `{"refund_no":"b","amount":400}`, 200, "")
	equal(t, "refunded", f.get("1").Refunded, 1000)
	equal(t, "balances", f.balanced().Balances, map[string]map[string]int64{"merchant": {"CNY": -10}, "fees": {"CNY": 10}})
	id := gateway.PaymentID("shop", "1")
	f.operator("GET /channels/cheap/orders?day=2026-11-20", "", 200, fmt.Sprintf("%sp1,%[1]sr2,13,CNY,failed,", id))
	equal(t, "another channel's export", strings.Count(f.operator("GET /channels/dear/orders?day=2026-11-20", "", 200, ""), "\n"), 1)
}

func TestRoutingFollowsSettingsAndBreakers(t *testing.T) {
	f := newFixture(t)
	f.configure(`,"routing":{"breaker_failures":2,"breaker_seconds":3600},"routes":[{"name":"large","when":"amount >= 5000","channels":["dear"]}]`)
	equal(t, "by rule", states(f.want(pay, card("large", 5000, ""), 200, `"route":"large"`)), []string{"dear paid"})
	f.losing(map[string]loss{"cheap start": notSent})
	for _, no := range []string{"1", "2"} {
		equal(t, "after a refused connection", states(f.want(pay, card(no, 100, ""), 200, "")), []string{"cheap failed", "dear paid"})
	}
	equal(t, "with an open breaker", states(f.want(pay, card("3", 100, ""), 200, "")), []string{"dear paid"})
	f.operator("GET /channels", "", 200, `"cheap":{"breaker":"open"`)
	f.losing(map[string]loss{"dear start": notSent})
	f.want(pay, card("4", 100, ""), 422, "channel_unavailable")
	f.operator("PUT /settings", `{"zone":"UTC","channels":{"cheap":{"currencies":["CNY"],"disabled":true}}}`, 200, "")
	f.want(pay, card("5", 100, ""), 422, "no_channel")
	f.want(pay, card("3", 100, ""), 200, "")
	f.balanced()
}

// Requests, workers and closes race while messages are lost and processes crash around their commits.
func TestRandomFaultsNeverChargeTwice(t *testing.T) {
	for seed := range uint64(3) {
		t.Run(strconv.FormatUint(seed, 10), func(t *testing.T) {
			f := newFixture(t)
			var mu sync.Mutex
			random, faulty := rand.New(rand.NewPCG(seed, 0)), true
			roll := func(n int) int {
				mu.Lock()
				defer mu.Unlock()
				if !faulty {
					return n - 1
				}
				return random.IntN(n)
			}
			f.configure(`,"routing":{"breaker_failures":1000}`)
			f.lose = func(string, string) loss {
				return append([]loss{notSent, requestLost, responseLost}, make([]loss, 5)...)[roll(8)]
			}
			f.coordinator.crash = func() (bool, bool) { return roll(15) == 0, roll(15) == 0 }
			for round := range 4 {
				var wg sync.WaitGroup
				for i := range 16 {
					wg.Go(func() {
						no := strconv.Itoa(i / 2)
						f.send(pay, []string{card(no, 500, ""), wallet(no)}[i/2%2])
						if roll(8) == 0 {
							f.send(on(no, "close"), "")
						}
						f.send(on(no, "refunds"), fmt.Sprintf(`{"refund_no":"%d","amount":200}`, round))
					})
				}
				wg.Wait()
				for i := 1; i < 8; i += 2 {
					if _, url, found := strings.Cut(f.send("GET /v1/payments?order_no="+strconv.Itoa(i), "").Body.String(), `"pay_url":"`); found {
						f.scan(url[:30])
					}
				}
				f.after(time.Minute)
			}
			faulty = false
			for range 3 {
				f.after(time.Hour)
			}
			if r := f.balanced(); r.Payments[gateway.Paid] == 0 || len(f.in(channel.Authorized))+len(f.in(channel.AwaitingPayer)) > 0 {
				t.Errorf("nothing was paid, or orders are left open: %s", store.Encode(r))
			}
		})
	}
}
