package simulator

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/internal/channel/internal/wire"
)

// MiniProgramAppID is an app that every WeChat Pay account accepts beside its own.
const MiniProgramAppID = "wx9999999999999999"

const prepayPrefix = "wx"

func (o order) tradeType() string {
	if o.openID != "" {
		return "JSAPI"
	}
	return "NATIVE"
}

// serveMiniProgram stands in for wx.requestPayment and a payer who agrees.
func (a *account) serveMiniProgram(w http.ResponseWriter, r *http.Request) {
	id, err := a.orderToPay(io.LimitReader(r.Body, wire.MessageMax))
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	r.SetPathValue("order", id)
	a.servePayer(w, r)
}

// orderToPay verifies the arguments of wx.requestPayment.
func (a *account) orderToPay(body io.Reader) (string, error) {
	var in map[string]string
	if err := json.NewDecoder(body).Decode(&in); err != nil {
		return "", fmt.Errorf("the body must be a payment's pay_params: %w", err)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	id, ok := strings.CutPrefix(in["package"], "prepay_id="+prepayPrefix)
	o := a.order(id)
	if !ok || o == nil || o.openID == "" || in["signType"] != "RSA" {
		return "", errors.New("package must name a JSAPI pre-order, and signType must be RSA")
	}
	return id, wire.Verify(&a.keys.merchant.PublicKey, strings.Join([]string{o.appID, in["timeStamp"], in["nonceStr"], in["package"], ""}, "\n"), in["paySign"])
}
