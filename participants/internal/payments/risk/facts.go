package risk

import (
	"cmp"
	"reflect"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/channel"
	"github.com/lockstep-tx/lockstep/participants/inventory"
	"github.com/lockstep-tx/lockstep/participants/payment"
)

// Request is what a client has sent, whatever the method. The scoring hook gets it as JSON.
type Request struct {
	OrderNo       string       `json:"order_no"`
	Method        channel.Kind `json:"method"`
	Amount        int64        `json:"amount"`
	Currency      string       `json:"currency"`
	Description   string       `json:"description,omitempty"`
	CardToken     string       `json:"card_token,omitempty"`
	ManualCapture bool         `json:"manual_capture,omitempty"`
	ExpiresIn     int64        `json:"expires_in,omitempty"`
	Payer         string       `json:"payer,omitempty"`
	payment.Risk
	TopUp  string `json:"top_up,omitempty"`
	Order  string `json:"order,omitempty"`
	OpenID string `json:"openid,omitempty"`
}

// Payment is a new payment.
type Payment struct {
	Request
	ID string
	// Merchant is the merchant's id as operators know it. PublicMerchant is its id in signed requests.
	Merchant, PublicMerchant string
	// Recipient is the buyer who receives a transfer.
	Recipient string
	// Items are the articles of a balance payment.
	Items []inventory.Item
	At    time.Time
}

// Facts are everything that the rules can read.
type Facts struct {
	Payment
	// Score is nil without a scoring hook.
	Score *float64
	// PayerHistory and CardHistory include this payment.
	PayerHistory, CardHistory History
}

var windows = map[string]time.Duration{"1m": time.Minute, "1h": time.Hour, "24h": 24 * time.Hour}

// variables returns the rules' inputs by name. Each must be a string, int64, float64 or bool, also for the zero Facts.
// docs/reference/gateway.md lists them.
func (f Facts) variables() map[string]any {
	v := map[string]any{
		"merchant":  f.Merchant,
		"method":    string(f.Method),
		"currency":  f.Currency,
		"amount":    f.Amount,
		"payer":     f.Payer,
		"recipient": f.Recipient,
		"card":      f.CardToken,
		"score":     *cmp.Or(f.Score, new(float64)),
	}
	for field, value := range reflect.ValueOf(f.Risk).Fields() {
		if name, _, _ := strings.Cut(field.Tag.Get("json"), ","); name != "challenge_passed" {
			v[name] = value.Interface()
		}
	}
	for subject, history := range map[string]History{"payer": f.PayerHistory, "card": f.CardHistory} {
		for name, window := range windows {
			v[subject+"_count_"+name], v[subject+"_amount_"+name] = history.since(f.At.Add(-window), f.Currency)
		}
	}
	return v
}
