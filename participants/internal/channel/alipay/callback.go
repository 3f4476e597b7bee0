package alipay

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"

	"github.com/lockstep-tx/lockstep/participants/internal/channel"
	"github.com/lockstep-tx/lockstep/participants/internal/channel/internal/wire"
)

// Callback verifies and decodes a trade notification.
func (a *Adapter) Callback(_ http.Header, body []byte) (channel.Notice, error) {
	if len(body) > wire.MessageMax {
		return channel.Notice{}, fmt.Errorf("the callback exceeds %d bytes", wire.MessageMax)
	}
	form, err := url.ParseQuery(string(body))
	if err != nil {
		return channel.Notice{}, fmt.Errorf("decoding the callback: %w", err)
	}
	signature := form.Get("sign")
	form.Del("sign")
	form.Del("sign_type")
	if err := wire.Verify(a.config.PublicKey, signedText(form), signature); err != nil {
		return channel.Notice{}, fmt.Errorf("unverified Alipay callback: %w", err)
	}
	if form.Get("app_id") != a.config.AppID || form.Get("seller_id") != a.config.SellerID {
		return channel.Notice{}, fmt.Errorf("the order belongs to another account: seller %.40q, app %.40q", form.Get("seller_id"), form.Get("app_id"))
	}
	trade := response{
		OrderID: form.Get("out_trade_no"), Reference: form.Get("trade_no"), Status: form.Get("trade_status"),
		Total: json.Number(form.Get("total_amount")), PaidAt: form.Get("gmt_payment"),
	}
	if trade.Status == "TRADE_CLOSED" && form.Get("out_biz_no") == trade.OrderID {
		return channel.Notice{OrderID: trade.OrderID, Result: channel.Result{State: channel.Closed, Code: CodeRefundedByCancel}}, nil
	}
	result, err := tradeResult(trade)
	if err != nil {
		return channel.Notice{}, err
	}
	return channel.Notice{OrderID: trade.OrderID, Result: result}, nil
}

// Acknowledge answers "success", or "fail" to request another delivery.
func (a *Adapter) Acknowledge(w http.ResponseWriter, handled bool) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	answer := "success"
	if !handled {
		answer = "fail"
		w.WriteHeader(http.StatusInternalServerError)
	}
	_, _ = w.Write([]byte(answer)) // a failed write causes another delivery
}
