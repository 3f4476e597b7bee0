package alipay

import (
	"crypto/rand"
	"crypto/rsa"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/internal/channel"
	"github.com/lockstep-tx/lockstep/participants/internal/channel/internal/wire"
)

// These signed responses do not come from the simulator.
func TestSignedResponsesThatAreErrors(t *testing.T) {
	key, err := rsa.GenerateKey(rand.Reader, 1024)
	if err != nil {
		t.Fatal(err)
	}
	order := channel.Order{ID: "o1", Amount: 100, Currency: "CNY"}
	start := func(a *Adapter) (any, error) { return a.Start(t.Context(), order) }
	query := func(a *Adapter) (any, error) { return a.Query(t.Context(), order) }
	closeOrder := func(a *Adapter) (any, error) { return a.Close(t.Context(), order) }
	statement := func(a *Adapter) (any, error) { return a.Statement(t.Context(), "2026-03-14") }
	refund := func(a *Adapter) (any, error) {
		return a.Refund(t.Context(), channel.Refund{Order: order, ID: "r1", Amount: 1})
	}
	const absent = `{"code":"40004","sub_code":"ACQ.TRADE_NOT_EXIST"}`
	for _, c := range []struct {
		call                 func(*Adapter) (any, error)
		body, onCancel, want string
	}{
		{start, `{"code":"40004","sub_code":"ACQ.SYSTEM_ERROR"}`, "", "SYSTEM_ERROR"},
		{start, `{"code":"20000","sub_code":"isp.unknow-error"}`, "", "outcome is unknown"},
		{start, `{"code":"40004","sub_code":"ACQ.TRADE_HAS_SUCCESS"}`, "", "TRADE_HAS_SUCCESS"},
		{query, `{ "code": "10000", "out_trade_no": "o1", "trade_status": "TRADE_SUCCESS", "total_amount": 1.005 }`, "", "two places"},
		{closeOrder, absent, absent, "revoking"},
		{closeOrder, absent, `{"code":"10000","out_trade_no":"o1","retry_flag":"Y"}`, "retry_flag"},
		{refund, `{"code":"40004","sub_code":"ACQ.SELLER_BALANCE_NOT_ENOUGH"}`, "", "NOT_ENOUGH"},
		{statement, `{"code":"10000","bill_download_url":"http://HOST/bill"}`, "", "damaged"},
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			method, body := r.URL.Query().Get("method"), strings.Replace(c.body, "HOST", r.Host, 1)
			if method == "alipay.trade.cancel" {
				body = c.onCancel
			}
			signature, signErr := wire.Sign(key, body)
			if _, err := fmt.Fprintf(w, `{"%s_response":%s,"sign":%q}`, strings.ReplaceAll(method, ".", "_"), body, signature); err != nil || signErr != nil {
				t.Error(err, signErr)
			}
		}))
		got, err := c.call(New(Config{Address: server.URL, PrivateKey: key, PublicKey: &key.PublicKey}))
		if err == nil || errors.Is(err, channel.ErrNotSent) || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "unverified") {
			t.Errorf("%s: got %+v, %v; want an error with %q", c.body, got, err, c.want)
		}
		server.Close()
	}
}
