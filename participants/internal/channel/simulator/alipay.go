package simulator

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/channel"
	"github.com/lockstep-tx/lockstep/participants/internal/channel/internal/wire"
)

type alipayRequest struct {
	OrderID      string `json:"out_trade_no"`
	RefundID     string `json:"out_request_no"`
	Subject      string `json:"subject"`
	Total        string `json:"total_amount"`
	RefundAmount string `json:"refund_amount"`
	Expires      string `json:"time_expire"`
	BillDate     string `json:"bill_date"`
}

func (a *account) alipayGateway(r *http.Request, body []byte) wire.Response {
	params, err := url.ParseQuery(r.URL.RawQuery + "&" + string(body))
	if err != nil {
		return plain(http.StatusBadRequest, err.Error())
	}
	out := a.alipayRun(params)
	if out["code"] == nil {
		out["code"], out["msg"] = "10000", "Success"
	}
	inner, err := json.Marshal(out)
	if err != nil {
		return a.internalError(err)
	}
	if out["sub_code"] == "isv.invalid-app-id" { // Without the application, Alipay has no key to sign with.
		return wire.Response{Status: http.StatusOK, Body: fmt.Appendf(nil, `{"error_response":%s}`, inner)}
	}
	signature, err := wire.Sign(a.keys.platform, string(inner))
	if err != nil {
		return a.internalError(err)
	}
	return wire.Response{
		Status: http.StatusOK, Header: http.Header{"Content-Type": {"application/json;charset=utf-8"}},
		Body: fmt.Appendf(nil, `{%q:%s,"sign":%q}`, strings.ReplaceAll(params.Get("method"), ".", "_")+"_response", inner, signature),
	}
}

func alipayError(code, subCode string) object {
	return object{"code": code, "msg": "Failed", "sub_code": subCode, "sub_msg": "refused by the simulator"}
}

func businessError(subCode string) object { return alipayError("40004", "ACQ."+subCode) }

// alipayText returns the text that a signature covers.
func alipayText(params url.Values) string {
	var text strings.Builder
	for _, name := range slices.Sorted(maps.Keys(params)) {
		if name != "sign" {
			text.WriteString("&" + name + "=" + params.Get(name))
		}
	}
	return strings.TrimPrefix(text.String(), "&")
}

func (a *account) alipayRun(params url.Values) object {
	var in alipayRequest
	switch {
	case params.Get("app_id") != a.appID:
		return alipayError("40002", "isv.invalid-app-id")
	case params.Get("sign_type") != "RSA2" || wire.Verify(&a.keys.merchant.PublicKey, alipayText(params), params.Get("sign")) != nil:
		return alipayError("40002", "isv.invalid-signature")
	case a.inject(RefusedWhileDown):
		return alipayError("40005", "isv.app-call-limited")
	case json.Unmarshal([]byte(params.Get("biz_content")), &in) != nil:
		return businessError("INVALID_PARAMETER")
	}
	return a.alipayAnswer(params.Get("method"), in, func() object { return a.alipayDispatch(params, in) })
}

func (a *account) alipayDispatch(params url.Values, in alipayRequest) object {
	a.mu.Lock()
	defer a.mu.Unlock()
	var operation func(*order, alipayRequest) object
	switch params.Get("method") {
	case "alipay.trade.precreate":
		return a.alipayPrecreate(in, params.Get("notify_url"))
	case "alipay.trade.cancel":
		return a.alipayCancel(in)
	case "alipay.data.dataservice.bill.downloadurl.query":
		if _, err := time.Parse(time.DateOnly, in.BillDate); err != nil {
			return businessError("INVALID_PARAMETER")
		}
		return object{"bill_download_url": a.url + "/bills/" + in.BillDate + "?token=" + a.secret}
	case "alipay.trade.query":
		operation = alipayQuery
	case "alipay.trade.close":
		operation = alipayClose
	case "alipay.trade.refund":
		operation = a.alipayRefund
	case "alipay.trade.fastpay.refund.query":
		operation = a.alipayRefundQuery
	default:
		return alipayError("40002", "isv.invalid-method")
	}
	o := a.order(in.OrderID)
	if o == nil || !o.scanned { // a trade exists only after the payer has scanned its code
		return businessError("TRADE_NOT_EXIST")
	}
	out := operation(o, in)
	out["out_trade_no"], out["trade_no"] = o.id, o.reference
	return out
}

func (a *account) alipayPrecreate(in alipayRequest, notifyURL string) object {
	amount, err := wire.ParseYuan(in.Total)
	var expires time.Time
	if err == nil && in.Expires != "" {
		expires, err = time.ParseInLocation(time.DateTime, in.Expires, wire.China)
	}
	if cmp.Or(err, wire.CheckID(in.OrderID), checkNotifyURL(notifyURL)) != nil || amount == 0 ||
		in.Subject == "" || len(in.Subject) > 256 || strings.ContainsAny(in.Subject, "/=&") {
		return businessError("INVALID_PARAMETER")
	}
	o := a.create(order{id: in.OrderID, state: channel.AwaitingPayer, amount: amount, currency: "CNY", description: in.Subject, notifyURL: notifyURL, expires: expires})
	switch {
	case o.state == channel.Paid:
		return businessError("TRADE_HAS_SUCCESS")
	case o.state == channel.Closed:
		return businessError("TRADE_HAS_CLOSE")
	case o.amount != amount:
		return businessError("CONTEXT_INCONSISTENT")
	}
	return object{"out_trade_no": o.id, "qr_code": a.url + payPath + o.id}
}

func alipayQuery(o *order, _ alipayRequest) object {
	out := object{"trade_status": "TRADE_CLOSED", "total_amount": wire.FormatYuan(o.amount)}
	switch o.state {
	case channel.AwaitingPayer:
		out["trade_status"] = "WAIT_BUYER_PAY"
	case channel.Paid:
		out["send_pay_date"] = chinaTime(o.time)
		if o.refunded < o.amount {
			out["trade_status"] = "TRADE_SUCCESS"
		}
	}
	return out
}

func alipayClose(o *order, _ alipayRequest) object {
	if o.state != channel.AwaitingPayer {
		return businessError("TRADE_STATUS_ERROR")
	}
	o.state = channel.Closed
	return object{}
}

// alipayCancel revokes a code, even before its pre-order arrives. It refunds a paid trade.
func (a *account) alipayCancel(in alipayRequest) object {
	if wire.CheckID(in.OrderID) != nil {
		return businessError("INVALID_PARAMETER")
	}
	o := a.create(order{id: in.OrderID, state: channel.Closed, currency: "CNY"})
	out := object{"out_trade_no": o.id, "retry_flag": "N"}
	if o.state == channel.Paid {
		if o.refunded > 0 && a.refunds[o.id] == nil {
			return businessError("REASON_TRADE_REFUND_FEE_ERR")
		}
		a.refund(o, o.id, o.amount)
		out["action"] = "refund"
		return out
	}
	if o.state = channel.Closed; o.scanned {
		out["action"] = "close"
	}
	return out
}

func (a *account) alipayRefund(o *order, in alipayRequest) object {
	amount, err := wire.ParseYuan(in.RefundAmount)
	if err != nil || in.RefundID == "" {
		return businessError("INVALID_PARAMETER")
	}
	r, first := a.refund(o, in.RefundID, amount)
	switch {
	case r == nil:
		return businessError("DISCORDANT_REPEAT_REQUEST")
	case r.state == channel.Declined:
		return businessError("REASON_TRADE_REFUND_FEE_ERR")
	}
	out := object{"fund_change": "N", "refund_fee": wire.FormatYuan(o.refunded), "gmt_refund_pay": chinaTime(r.time)}
	if first {
		out["fund_change"] = "Y"
	}
	return out
}

func (a *account) alipayRefundQuery(o *order, in alipayRequest) object {
	r := a.refunds[in.RefundID]
	if r == nil || r.order != o || r.state != channel.Refunded {
		return object{}
	}
	return object{"out_request_no": r.id, "refund_status": "REFUND_SUCCESS", "refund_amount": wire.FormatYuan(r.amount), "gmt_refund_pay": chinaTime(r.time)}
}

func (a *account) alipayDownload(r *http.Request, _ []byte) wire.Response {
	day, err := time.ParseInLocation(time.DateOnly, r.PathValue("day"), wire.China)
	if err != nil || r.URL.Query().Get("token") != a.secret {
		return plain(http.StatusNotFound, "unknown bill")
	}
	a.mu.Lock()
	bookings := a.bookings(day)
	a.mu.Unlock()
	archive, err := a.alipayStatement(day, bookings)
	if err != nil {
		return a.internalError(err)
	}
	return wire.Response{Status: http.StatusOK, Body: archive}
}

func (a *account) alipayCallback(o order) (http.Header, []byte, error) {
	form := url.Values{
		"notify_id": {o.reference}, "notify_type": {"trade_status_sync"}, "notify_time": {chinaTime(a.now())}, "charset": {"utf-8"}, "version": {"1.0"},
		"app_id": {a.appID}, "seller_id": {a.merchantID}, "out_trade_no": {o.id}, "trade_no": {o.reference}, "trade_status": {"TRADE_SUCCESS"},
		"subject": {o.description}, "total_amount": {wire.FormatYuan(o.amount)}, "gmt_create": {chinaTime(o.created)}, "gmt_payment": {chinaTime(o.time)},
	}
	signature, err := wire.Sign(a.keys.platform, alipayText(form))
	form.Set("sign", signature)
	form.Set("sign_type", "RSA2") // a callback's signature does not cover this parameter
	return http.Header{"Content-Type": {"application/x-www-form-urlencoded; charset=utf-8"}}, []byte(form.Encode()), err
}
