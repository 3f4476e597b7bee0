package gateway

import (
	"cmp"
	"errors"
	"io"
	"regexp"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/internal/channel"
	"github.com/lockstep-tx/lockstep/participants/internal/jsonapi"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/problem"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/settings"
	api "github.com/lockstep-tx/lockstep/participants/payment"
)

// paymentRequest is the body of POST /v1/payments. A repeat must be equal after normalize.
type paymentRequest struct {
	OrderNo       string       `json:"order_no"`
	Method        channel.Kind `json:"method"`
	Amount        int64        `json:"amount"`
	Currency      string       `json:"currency"`
	Description   string       `json:"description,omitempty"`
	CardToken     string       `json:"card_token,omitempty"`
	ManualCapture bool         `json:"manual_capture,omitempty"`
	ExpiresIn     int64        `json:"expires_in,omitempty"` // seconds
	Payer         string       `json:"payer,omitempty"`
	// Risk has the other inputs of the risk rules. Its fields are at the top level of the JSON.
	api.Risk
	// TopUp is the buyer whose balance receives the amount, instead of the merchant.
	TopUp string `json:"top_up,omitempty"`
	// Order is the id of the order's reservation. The payment is then refused unless that is open.
	Order string `json:"order,omitempty"`
	// OpenID is the payer's id in a WeChat mini program. It selects a JSAPI payment instead of a QR code.
	OpenID string `json:"openid,omitempty"`
}

// RefundRequest is the body of a refund.
type RefundRequest struct {
	RefundNo string `json:"refund_no"`
	Amount   int64  `json:"amount"`
}

const (
	defaultExpiry = 15 * 60
	minExpiry     = 2 * 60
	maxExpiry     = 7 * 24 * 60 * 60
)

var (
	cardTokenPattern = regexp.MustCompile(`^[0-9]{12,19}$`)
	openIDPattern    = regexp.MustCompile(`^[A-Za-z0-9_-]{1,128}$`)
)

// normalize validates a request. It gives each risk input one spelling, so that another spelling cannot avoid a block list.
func (r *paymentRequest) normalize() error {
	r.Description, r.ExpiresIn = cmp.Or(r.Description, r.OrderNo), cmp.Or(r.ExpiresIn, defaultExpiry)
	if err := cmp.Or(problem.CheckText("order_no", r.OrderNo, 1, 64), checkAmount(r.Amount), problem.CheckText("description", r.Description, 1, 127), problem.CheckText("payer", r.Payer, 0, 128)); err != nil {
		return err
	}
	if err := accounting.CheckCurrency(r.Currency); err != nil {
		return problem.Invalid("currency", "%v", err)
	}
	if wrong, ok := errors.AsType[*api.Problem](r.Normalize()); ok {
		return problem.Invalid(strings.TrimPrefix(wrong.Field, "risk."), "%s", wrong.Detail)
	}
	r.Payer = cmp.Or(r.Payer, r.TopUp)
	switch {
	case r.Method == accounting.Balance:
		return problem.Invalid("method", "it must be card, wechat or alipay; a merchant's signature cannot debit a buyer, so the checkout sends balance payments to the private address")
	case !settings.IsMethod(r.Method):
		return problem.Invalid("method", "it must be card, wechat or alipay")
	case r.Method == channel.Card && !cardTokenPattern.MatchString(r.CardToken):
		return problem.Invalid("card_token", "it must be a network token of 12 to 19 digits")
	case r.Method != channel.Card && (r.CardToken != "" || r.ManualCapture):
		return problem.Invalid("method", "card_token and manual_capture apply only to the method card")
	case r.OpenID != "" && (r.Method != channel.WeChat || !openIDPattern.MatchString(r.OpenID)):
		return problem.Invalid("openid", "it applies only to the method wechat, and has up to 128 letters, digits, hyphens and underscores")
	case r.ExpiresIn < minExpiry || r.ExpiresIn > maxExpiry:
		return problem.Invalid("expires_in", "it must be %d to %d seconds", minExpiry, maxExpiry)
	case r.Order != "" && r.TopUp != "":
		return problem.Invalid("order", "a top-up pays no reservation")
	case r.ChallengePassed:
		return problem.Invalid("challenge_passed", "it applies only to balance payments; answer a challenge at /v1/payments/ID/challenge")
	}
	return nil
}

func checkAmount(amount int64) error {
	if amount < 1 || amount > accounting.MaxAmount {
		return problem.Invalid("amount", "it must be 1 to %d minor units", int64(accounting.MaxAmount))
	}
	return nil
}

func decodeRequest(body io.Reader) (paymentRequest, error) {
	in, err := jsonapi.Decode[paymentRequest](body)
	if wrong, ok := errors.AsType[*api.Problem](err); ok { // The decoder names an embedded struct as if it were nested.
		wrong.Field = strings.TrimPrefix(wrong.Field, "Risk.")
	}
	return in, err
}
