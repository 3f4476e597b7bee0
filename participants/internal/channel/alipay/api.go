package alipay

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/channel/internal/wire"
)

// response has the fields that the adapter reads from any method's response.
type response struct {
	Code       string `json:"code"`
	SubCode    string `json:"sub_code"`
	SubMessage string `json:"sub_msg"`

	OrderID   string `json:"out_trade_no"`
	Reference string `json:"trade_no"`
	QRCode    string `json:"qr_code"`
	Status    string `json:"trade_status"`
	// json.Number keeps the decimal text, whether or not it is quoted.
	Total     json.Number `json:"total_amount"`
	PaidAt    string      `json:"send_pay_date"`
	RetryFlag string      `json:"retry_flag"`
	Action    string      `json:"action"`

	RefundID     string      `json:"out_request_no"`
	FundChange   string      `json:"fund_change"`
	RefundStatus string      `json:"refund_status"`
	RefundAmount json.Number `json:"refund_amount"`
	RefundedAt   string      `json:"gmt_refund_pay"`

	BillURL string `json:"bill_download_url"`
}

// refuses reports whether the code is a refusal. 20001 refuses the application's authorization.
func (r response) refuses() bool { return strings.HasPrefix(r.Code, "4") || r.Code == "20001" }

// rejection is a verified response with an error code.
type rejection struct{ code, subCode, message string }

func (r *rejection) Error() string {
	return fmt.Sprintf("Alipay answered %.8q, %.64q: %.200q", r.code, r.subCode, r.message)
}

// ChannelCode implements channel.CodeError.
func (r *rejection) ChannelCode() string { return r.subCode }

// rejectedWith returns the sub-code of a verified rejection, if it is one of subCodes.
func rejectedWith(err error, subCodes ...string) (string, bool) {
	if r, ok := errors.AsType[*rejection](err); ok && slices.Contains(subCodes, r.subCode) {
		return r.subCode, true
	}
	return "", false
}

// call sends a signed request and returns the verified response.
func (a *Adapter) call(ctx context.Context, method string, content map[string]any) (response, error) {
	business, err := json.Marshal(content)
	if err != nil {
		return response{}, wire.NotSent(err)
	}
	params := url.Values{
		"app_id": {a.config.AppID}, "method": {method}, "format": {"JSON"}, "charset": {"utf-8"}, "sign_type": {"RSA2"}, "version": {"1.0"},
		"timestamp": {time.Now().In(wire.China).Format(time.DateTime)}, "biz_content": {string(business)},
	}
	if method == precreate {
		params.Set("notify_url", a.config.NotifyURL)
	}
	signature, err := wire.Sign(a.config.PrivateKey, signedText(params))
	if err != nil {
		return response{}, wire.NotSent(fmt.Errorf("signing the request: %w", err))
	}
	params.Set("sign", signature)
	body := url.Values{"biz_content": params["biz_content"]}
	params.Del("biz_content") // the gateway reads the common parameters from the URL
	header := http.Header{"Content-Type": {"application/x-www-form-urlencoded;charset=utf-8"}}
	resp, err := a.client.Call(ctx, http.MethodPost, a.config.Address+"?"+params.Encode(), header, body.Encode())
	if err != nil {
		return response{}, err
	}
	if resp.Status != http.StatusOK {
		return response{}, fmt.Errorf("the Alipay gateway answered HTTP %d: %.200q", resp.Status, resp.Body)
	}
	out, err := a.decode(method, resp.Body)
	switch {
	case err != nil:
		return response{}, fmt.Errorf("unverified Alipay response %.200q: %w", resp.Body, err)
	case out.refuses():
		return response{}, &rejection{code: out.Code, subCode: out.SubCode, message: out.SubMessage}
	case out.Code != "10000":
		return response{}, fmt.Errorf("the outcome is unknown: Alipay answered %.8q, %.64q: %.200q", out.Code, out.SubCode, out.SubMessage)
	}
	// A refund query that finds nothing may omit the order.
	if id, ok := content["out_trade_no"]; ok && out.OrderID != id && (method != refundQuery || out.OrderID != "") {
		return response{}, fmt.Errorf("the response is for order %.64q, not %s", out.OrderID, id)
	}
	return out, nil
}

// decode verifies the signature, which covers the exact bytes of the inner object.
func (a *Adapter) decode(method string, body []byte) (out response, err error) {
	var envelope map[string]json.RawMessage
	if err := json.Unmarshal(body, &envelope); err != nil {
		return out, err
	}
	inner, ok := envelope[strings.ReplaceAll(method, ".", "_")+"_response"]
	if !ok {
		inner = envelope["error_response"]
	}
	var signature string
	if raw, ok := envelope["sign"]; ok {
		if err := json.Unmarshal(raw, &signature); err != nil {
			return out, fmt.Errorf("the signature is not text: %w", err)
		}
	}
	if err := wire.Verify(a.config.PublicKey, string(inner), signature); err != nil {
		if signature == "" && json.Unmarshal(inner, &out) == nil && out.refuses() {
			err = &wire.UnsignedRefusal{Code: fmt.Sprintf("%.64s", out.SubCode), Err: err}
		}
		return response{}, err
	}
	err = json.Unmarshal(inner, &out)
	return out, err
}

// signedText joins the parameters in the order of their names, without escaping.
func signedText(params url.Values) string {
	var pairs []string
	for _, name := range slices.Sorted(maps.Keys(params)) {
		pairs = append(pairs, name+"="+params.Get(name))
	}
	return strings.Join(pairs, "&")
}
