package payments

import (
	"crypto/ed25519"
	"io"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/gateway"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/signing"
)

func TestOnlySignedRequestsOfTheOwnerAreServed(t *testing.T) {
	f := newFixture(t)
	id := f.want(pay, card("1", 1000, ""), 200, "").ID
	refund := `{"refund_no":"r","amount":1}`
	for name, alter := range map[string]func(*http.Request){
		"no signature": func(r *http.Request) { r.Header.Del(signing.HeaderSignature) },
		"body":         func(r *http.Request) { r.Body = io.NopCloser(strings.NewReader(`{"refund_no":"r","amount":9}`)) },
		"path":         func(r *http.Request) { r.URL.Path = "/v1/payments/" + id + "/close" },
		"merchant":     func(r *http.Request) { r.Header.Set(signing.HeaderMerchant, "other") },
		"stranger":     func(r *http.Request) { r.Header.Set(signing.HeaderMerchant, "stranger") },
		"timestamp": func(r *http.Request) {
			r.Header.Set(signing.HeaderTimestamp, strconv.FormatInt(time.Now().Unix()+60, 10))
		},
	} {
		r := f.request("shop", on("1", "refunds"), refund)
		alter(r)
		f.check(name, serve(f.PublicHandler(), r), 401, "unauthenticated")
	}
	r := f.request("shop", on("1", "refunds"), refund)
	if err := signing.Verify([]ed25519.PublicKey{f.key.Public().(ed25519.PublicKey)}, r, []byte(refund), time.Now().Add(time.Hour)); err == nil {
		t.Error("a request from an hour ago was accepted")
	}
	for _, route := range []string{on("1", "refunds"), "GET /v1/payments/" + id, "GET /v1/payments?order_no=1", "GET /settings", "POST /change/try"} {
		f.check(route, serve(f.PublicHandler(), f.request("other", route, refund)), 404, "")
	}
	f.addMerchant("shop", `,"disabled":true`)
	f.want(pay, card("2", 1000, ""), 422, "merchant_disabled")
	f.want(on("1", "refunds"), refund, 200, "")
	f.key = keyOf("rotated")
	f.want(pay, card("1", 1000, ""), 401, "")
	f.addMerchant("shop", "")
	f.want(pay, card("1", 1000, ""), 200, "")
}

func TestBadRequestsNameTheirField(t *testing.T) {
	f := newFixture(t)
	good := card("1", 100, "")
	for body, field := range map[string]string{
		card("", 100, ""):                          "order_no",
		card("a\nb", 100, ""):                      "order_no",
		card("1", 0, ""):                           "amount",
		card("1", 1_000_000_000_000, ""):           "amount",
		strings.Replace(good, "100", "1.5", 1):     "amount",
		strings.Replace(good, "CNY", "cny", 1):     "currency",
		strings.Replace(good, "CNY", "DEM", 1):     "currency",
		strings.Replace(good, goodCard, "tok", 1):  "card_token",
		card("1", 100, `,"country":"France"`):      "country",
		card("1", 100, `,"client_ip":"host"`):      "client_ip",
		card("1", 100, `,"country":5`):             "country",
		card("1", 100, `,"challenge_passed":true`): "challenge_passed",
		card("1", 100, `,"expires_in":-1`):         "expires_in",
	} {
		f.want(pay, body, 400, `"field":"`+field+`"`)
	}
	f.want(pay, strings.Repeat(" ", 20_000)+good, 400, "more than 16384 bytes")
	f.want(pay, strings.Replace(good, "CNY", "EUR", 1), 422, "no rate for EUR/CNY")
	f.coordinator.crash = func() (bool, bool) { return true, false }
	if text := f.check("a failed commit", f.send(pay, good), 503, "repeat"); strings.Contains(text, "127.0.0.1") {
		t.Errorf("a merchant sees an internal address: %s", text)
	}
	equal(t, "payments", f.balanced().Payments, map[gateway.State]int{})
}

func TestNotificationsAreSignedAndRetriedAtGrowingIntervals(t *testing.T) {
	f := newFixture(t)
	var mu sync.Mutex
	received, start := map[string][]time.Duration{}, f.store.Now()
	receiver := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err == nil {
			err = signing.Verify([]ed25519.PublicKey{keyOf("gateway").Public().(ed25519.PublicKey)}, r, body, time.Now())
		}
		if err != nil || !strings.Contains(string(body), `"type":"payment.paid"`) {
			t.Errorf("%s: %v", body, err)
		}
		mu.Lock()
		defer mu.Unlock()
		_, rest, _ := strings.Cut(string(body), `"order_no":"`)
		no, _, _ := strings.Cut(rest, `"`)
		if received[no] = append(received[no], f.store.Now().Sub(start)/time.Second); no == "down" || len(received[no]) < 2 {
			http.Redirect(w, r, "/login", http.StatusFound)
		}
	}))
	defer receiver.Close()
	f.configure(`,"notify_retry_seconds":[1,2,4]`)
	f.addMerchant("shop", `,"notify_url":"`+receiver.URL+`/hook?a=b"`)
	f.want(pay, card("down", 100, ""), 200, "")
	f.want(pay, card("recovers", 100, ""), 200, "")
	for range 12 {
		f.after(time.Second)
	}
	equal(t, "seconds of the deliveries", received, map[string][]time.Duration{"down": {1, 2, 4, 8}, "recovers": {1, 2}})
	equal(t, "notifications", f.balanced().Notifications, map[string]int{"abandoned": 1, "delivered": 1})
}
