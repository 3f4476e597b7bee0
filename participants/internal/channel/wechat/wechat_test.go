package wechat

import (
	"crypto/rand"
	"crypto/rsa"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"
	"time"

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
	closeOrder := func(a *Adapter) (any, error) { return a.Close(t.Context(), order) }
	statement := func(a *Adapter) (any, error) { return a.Statement(t.Context(), "2026-03-14") }
	refund := func(a *Adapter) (any, error) {
		return a.Refund(t.Context(), channel.Refund{Order: order, ID: "r1", Amount: 1})
	}
	for _, c := range []struct {
		call       func(*Adapter) (any, error)
		status     int
		age        time.Duration
		body, want string
	}{
		{start, 500, 0, `{"code":"SYSTEM_ERROR"}`, "SYSTEM_ERROR"},
		{start, 400, 0, `{"code":"ORDERPAID"}`, "ORDERPAID"},
		{start, 200, 0, `{}`, "code_url"},
		{start, 200, time.Hour, `{"code_url":"weixin://x"}`, "timestamp"},
		{closeOrder, 404, 0, `{"code":"NOT_FOUND"}`, "NOT_FOUND"},
		{refund, 403, 0, `{"code":"NOT_ENOUGH"}`, "NOT_ENOUGH"},
		{refund, 400, 0, `{"code":"INVALID_REQUEST"}`, "querying the refund"},
		{refund, 200, 0, `{"out_trade_no":"o1","out_refund_no":"r1","amount":{"refund":1},"status":"ABNORMAL"}`, "ABNORMAL"},
		{statement, 400, 0, `{"code":"NO_STATEMENT_EXIST"}`, channel.ErrEmptyDay.Error()},
		{statement, 400, 0, `{"code":"STATEMENT_CREATING"}`, channel.ErrStatementNotReady.Error()},
		{statement, 200, 0, `{"hash_type":"SHA1","hash_value":"00","download_url":"http://HOST/bill"}`, "damaged"},
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			body, timestamp := strings.Replace(c.body, "HOST", r.Host, 1), strconv.FormatInt(time.Now().Add(-c.age).Unix(), 10)
			signature, signErr := wire.Sign(key, timestamp+"\n\n"+body+"\n")
			w.Header().Set("Wechatpay-Timestamp", timestamp)
			w.Header().Set("Wechatpay-Signature", signature)
			w.WriteHeader(c.status)
			if _, err := io.WriteString(w, body); err != nil || signErr != nil {
				t.Error(err, signErr)
			}
		}))
		got, err := c.call(New(Config{Address: server.URL, PrivateKey: key, PublicKey: &key.PublicKey}))
		if err == nil || errors.Is(err, channel.ErrNotSent) || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%d %s: got %+v, %v; want an error with %q", c.status, c.body, got, err, c.want)
		}
		server.Close()
	}
}
