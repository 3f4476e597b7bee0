package payments

import (
	"net/http/httptest"
	"testing"
	"time"
)

func TestAMerchantsRateLimit(t *testing.T) {
	f := newJoined(t)
	f.private("PATCH /merchants/shop", `{"rate_limit":{"per_second":0}}`, 400, "rate_limit")
	for _, id := range []string{"shop", "other"} {
		f.addMerchant(id, `,"rate_limit":{"per_second":1,"burst":2}`)
	}
	for range 3 {
		unsigned := f.request("shop", "GET /v1/balance", "")
		unsigned.Header.Del("Lockstep-Signature")
		f.check("an unsigned request", serve(f.PublicHandler(), unsigned), 401, "")
	}
	payBothWays := func(n string, status int, retryAfter string) {
		t.Helper()
		for _, w := range []*httptest.ResponseRecorder{f.send(pay, card("card"+n, 100, "")), f.sendPrivate(pay, fromBalance(n, 100, ""))} {
			f.check("payment "+n, w, status, "")
			equal(t, "Retry-After", w.Header().Get("Retry-After"), retryAfter)
		}
	}
	payBothWays("1", 200, "")
	payBothWays("2", 200, "")
	payBothWays("3", 429, "1")
	f.annHas(9800)
	f.check("another merchant", serve(f.PublicHandler(), f.request("other", "GET /v1/balance", "")), 200, "")
	f.after(time.Second)
	payBothWays("3", 200, "")
	payBothWays("4", 429, "1")
	f.private("PATCH /merchants/shop", `{"rate_limit":null}`, 200, "")
	payBothWays("4", 200, "")
	f.wantMetrics(`requests_total{method="card",operation="payment",outcome="limited"} 2`)
}
