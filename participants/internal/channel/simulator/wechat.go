package simulator

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"crypto/sha1"
	"encoding/hex"
	"encoding/json"
	"errors"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/channel"
	"github.com/lockstep-tx/lockstep/participants/internal/channel/internal/wire"
)

const (
	certificateSerial = "5157F09EFDC096DE15EBE81A47057A7232F1B8E1"
	publicKeyID       = "PUB_KEY_ID_0100000000000000000000000000000001"
)

var authorizationPair = regexp.MustCompile(`(\w+)="([^"]*)"`)

// object is a JSON object.
type object = map[string]any

type wechatRequest struct {
	*http.Request `json:"-"`
	AppID         string    `json:"appid"`
	MerchantID    string    `json:"mchid"`
	OrderID       string    `json:"out_trade_no"`
	RefundID      string    `json:"out_refund_no"`
	Description   string    `json:"description"`
	NotifyURL     string    `json:"notify_url"`
	Expires       time.Time `json:"time_expire"`
	Payer         struct{ OpenID string }
	Amount        struct {
		Total, Refund int64
		Currency      string
	}
}

func (a *account) routeWeChat(mux *http.ServeMux) {
	for pattern, operation := range map[string]func(wechatRequest) (int, object){
		"POST /v3/pay/transactions/native":                     a.wechatPreOrder,
		"POST /v3/pay/transactions/jsapi":                      a.wechatPreOrder,
		"GET /v3/pay/transactions/out-trade-no/{order}":        a.wechatQuery,
		"POST /v3/pay/transactions/out-trade-no/{order}/close": a.wechatClose,
		"POST /v3/refund/domestic/refunds":                     a.wechatRefund,
		"GET /v3/refund/domestic/refunds/{refund}":             a.wechatRefundQuery,
		"GET /v3/bill/tradebill":                               a.wechatBill,
	} {
		mux.HandleFunc(pattern, a.lossy(func(r *http.Request, body []byte) wire.Response {
			if err := a.wechatAuthenticate(r, body); err != nil {
				return a.wechatSign(http.StatusUnauthorized, object{"code": "SIGN_ERROR", "message": err.Error()})
			}
			return a.wechatSign(a.wechatRun(operation, r, body))
		}))
	}
	mux.HandleFunc("GET /v3/billdownload/file", a.lossy(a.wechatDownload))
	mux.HandleFunc("POST /request-payment", a.serveMiniProgram)
}

func (a *account) wechatAuthenticate(r *http.Request, body []byte) error {
	pairs, ok := strings.CutPrefix(r.Header.Get("Authorization"), "WECHATPAY2-SHA256-RSA2048 ")
	auth := map[string]string{}
	for _, pair := range authorizationPair.FindAllStringSubmatch(pairs, -1) {
		auth[pair[1]] = pair[2]
	}
	if !ok || auth["mchid"] != a.merchantID || auth["serial_no"] != certificateSerial {
		return errors.New("SIGN_ERROR: unknown scheme, merchant or certificate")
	}
	message := strings.Join([]string{r.Method, r.RequestURI, auth["timestamp"], auth["nonce_str"], string(body), ""}, "\n")
	return wire.Verify(&a.keys.merchant.PublicKey, message, auth["signature"])
}

func (a *account) wechatRun(operation func(wechatRequest) (int, object), r *http.Request, body []byte) (int, object) {
	if a.inject(RefusedWhileDown) {
		return wechatError(http.StatusTooManyRequests, "FREQUENCY_LIMITED")
	}
	in := wechatRequest{Request: r}
	if r.Method == http.MethodPost && json.Unmarshal(body, &in) != nil {
		return wechatError(http.StatusBadRequest, "PARAM_ERROR")
	}
	return a.wechatAnswer(in, func() (int, object) {
		a.mu.Lock()
		defer a.mu.Unlock()
		return operation(in)
	})
}

func (a *account) wechatSign(status int, content object) wire.Response {
	var body []byte
	var err error
	if content != nil {
		if body, err = json.Marshal(content); err != nil {
			return a.internalError(err)
		}
	}
	if status == http.StatusUnauthorized { // WeChat Pay does not sign this response.
		return wire.Response{Status: status, Body: body}
	}
	timestamp, nonce := strconv.FormatInt(time.Now().Unix(), 10), rand.Text()
	signature, err := wire.Sign(a.keys.platform, timestamp+"\n"+nonce+"\n"+string(body)+"\n")
	if err != nil {
		return a.internalError(err)
	}
	return wire.Response{Status: status, Body: body, Header: http.Header{
		"Content-Type": {"application/json"}, "Wechatpay-Timestamp": {timestamp}, "Wechatpay-Nonce": {nonce}, "Wechatpay-Signature": {signature},
		"Wechatpay-Serial": {publicKeyID}, "Wechatpay-Signature-Type": {"WECHATPAY2-SHA256-RSA2048"},
	}}
}

func wechatError(status int, code string) (int, object) {
	return status, object{"code": code, "message": "refused by the simulator"}
}

func (a *account) wechatPreOrder(in wechatRequest) (int, object) {
	isJSAPI := strings.HasSuffix(in.Pattern, "/jsapi")
	if in.MerchantID != a.merchantID || in.AppID != a.appID && in.AppID != MiniProgramAppID {
		return wechatError(http.StatusBadRequest, "APPID_MCHID_NOT_MATCH")
	}
	if wire.CheckID(in.OrderID) != nil || wire.CheckYuan(in.Amount.Total, in.Amount.Currency) != nil || checkNotifyURL(in.NotifyURL) != nil ||
		in.Description == "" || len(in.Description) > 127 || isJSAPI != (in.Payer.OpenID != "") {
		return wechatError(http.StatusBadRequest, "PARAM_ERROR")
	}
	o := a.create(order{
		id: in.OrderID, state: channel.AwaitingPayer, amount: in.Amount.Total, currency: "CNY",
		description: in.Description, notifyURL: in.NotifyURL, expires: in.Expires, appID: in.AppID, openID: in.Payer.OpenID,
	})
	switch {
	case o.state == channel.Paid:
		return wechatError(http.StatusBadRequest, "ORDERPAID")
	case o.state == channel.Closed:
		return wechatError(http.StatusBadRequest, "ORDER_CLOSED")
	case o.amount != in.Amount.Total, o.openID != in.Payer.OpenID:
		return wechatError(http.StatusForbidden, "OUT_TRADE_NO_USED")
	case isJSAPI:
		return http.StatusOK, object{"prepay_id": prepayPrefix + o.id}
	}
	return http.StatusOK, object{"code_url": a.url + payPath + o.id}
}

func (a *account) wechatQuery(in wechatRequest) (int, object) {
	if in.URL.Query().Get("mchid") != a.merchantID {
		return wechatError(http.StatusBadRequest, "PARAM_ERROR")
	}
	o := a.order(in.PathValue("order"))
	if o == nil {
		return wechatError(http.StatusNotFound, "ORDER_NOT_EXIST")
	}
	return http.StatusOK, a.wechatTransaction(*o)
}

func (a *account) wechatTransaction(o order) object {
	t := object{"appid": o.appID, "mchid": a.merchantID, "out_trade_no": o.id, "trade_state": "NOTPAY"}
	switch o.state {
	case channel.Closed:
		t["trade_state"] = "CLOSED"
	case channel.Paid:
		t["trade_state"], t["trade_type"], t["transaction_id"], t["success_time"] = "SUCCESS", o.tradeType(), o.reference, o.time.In(wire.China)
		t["amount"] = object{"total": o.amount, "payer_total": o.amount, "currency": "CNY", "payer_currency": "CNY"}
		if o.refunded > 0 {
			t["trade_state"] = "REFUND"
		}
	}
	return t
}

func (a *account) wechatClose(in wechatRequest) (int, object) {
	o := a.order(in.PathValue("order"))
	switch {
	case in.MerchantID != a.merchantID:
		return wechatError(http.StatusBadRequest, "PARAM_ERROR")
	case o == nil:
		return wechatError(http.StatusNotFound, "ORDER_NOT_EXIST")
	case o.state == channel.Paid:
		return wechatError(http.StatusBadRequest, "ORDERPAID")
	}
	o.state = channel.Closed
	return http.StatusNoContent, nil
}

// wechatRefund books a refund at once, but reports PROCESSING in the first response.
func (a *account) wechatRefund(in wechatRequest) (int, object) {
	o := a.order(in.OrderID)
	if o == nil {
		return wechatError(http.StatusNotFound, "RESOURCE_NOT_EXISTS")
	}
	if in.RefundID == "" || in.Amount.Total != o.amount {
		return wechatError(http.StatusBadRequest, "PARAM_ERROR")
	}
	r, first := a.refund(o, in.RefundID, in.Amount.Refund)
	if r == nil || r.state == channel.Declined {
		return wechatError(http.StatusBadRequest, "INVALID_REQUEST")
	}
	return http.StatusOK, wechatRefundObject(r, first)
}

func (a *account) wechatRefundQuery(in wechatRequest) (int, object) {
	r := a.refunds[in.PathValue("refund")]
	if r == nil || r.state == channel.Declined {
		return wechatError(http.StatusNotFound, "RESOURCE_NOT_EXISTS")
	}
	return http.StatusOK, wechatRefundObject(r, false)
}

func wechatRefundObject(r *refund, processing bool) object {
	out := object{
		"refund_id": r.reference, "out_refund_no": r.id, "transaction_id": r.order.reference, "out_trade_no": r.order.id,
		"create_time": r.time.In(wire.China), "status": "PROCESSING", "amount": object{"total": r.order.amount, "refund": r.amount, "currency": "CNY"},
	}
	if !processing {
		out["status"], out["success_time"] = "SUCCESS", r.time.In(wire.China)
	}
	return out
}

// wechatBill keeps a copy of the bill for the download, because the current day's bill can change in between.
func (a *account) wechatBill(in wechatRequest) (int, object) {
	day, err := time.ParseInLocation(time.DateOnly, in.URL.Query().Get("bill_date"), wire.China)
	if err != nil {
		return wechatError(http.StatusBadRequest, "PARAM_ERROR")
	}
	bill := a.wechatStatement(a.bookings(day))
	sum := sha1.Sum(bill)
	hash := hex.EncodeToString(sum[:])
	a.bills[hash] = bill
	return http.StatusOK, object{"hash_type": "SHA1", "hash_value": hash, "download_url": a.url + "/v3/billdownload/file?token=" + hash}
}

func (a *account) wechatDownload(r *http.Request, body []byte) wire.Response {
	if err := a.wechatAuthenticate(r, body); err != nil {
		return plain(http.StatusUnauthorized, err.Error())
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	bill, ok := a.bills[r.URL.Query().Get("token")]
	if !ok {
		return plain(http.StatusNotFound, "unknown token")
	}
	return wire.Response{Status: http.StatusOK, Body: bill}
}

func (a *account) wechatCallback(o order) (http.Header, []byte, error) {
	transaction, err := json.Marshal(a.wechatTransaction(o))
	if err != nil {
		return nil, nil, err
	}
	block, err := aes.NewCipher([]byte(a.secret))
	if err != nil {
		return nil, nil, err
	}
	gcm, err := cipher.NewGCM(block)
	if err != nil {
		return nil, nil, err
	}
	nonce := rand.Text()[:gcm.NonceSize()]
	signed := a.wechatSign(http.StatusOK, object{
		"id": "EV-" + o.reference, "create_time": o.time.In(wire.China), "event_type": "TRANSACTION.SUCCESS", "resource_type": "encrypt-resource", "summary": "支付成功",
		"resource": object{
			"original_type": "transaction", "algorithm": "AEAD_AES_256_GCM", "nonce": nonce, "associated_data": "transaction",
			"ciphertext": gcm.Seal(nil, []byte(nonce), transaction, []byte("transaction")),
		},
	})
	return signed.Header, signed.Body, nil
}
