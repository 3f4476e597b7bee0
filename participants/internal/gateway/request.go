package gateway

import (
	"cmp"
	"net/netip"
	"regexp"
	"strings"
	"unicode"

	"github.com/lockstep-tx/lockstep/participants/internal/channel"
	"github.com/lockstep-tx/lockstep/participants/internal/gateway/books"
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
	Country       string       `json:"country,omitempty"`
	ClientIP      string       `json:"client_ip,omitempty"`
	// TopUp is the buyer whose balance receives the amount, instead of the merchant.
	TopUp string `json:"top_up,omitempty"`
}

type refundRequest struct {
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
	countryPattern   = regexp.MustCompile(`^([A-Z]{2})?$`)
)

// normalize validates a request. It gives each risk input one spelling, so that another spelling cannot avoid a block list.
func (r *paymentRequest) normalize() error {
	r.Description, r.ExpiresIn, r.Country = cmp.Or(r.Description, r.OrderNo), cmp.Or(r.ExpiresIn, defaultExpiry), strings.ToUpper(r.Country)
	if err := cmp.Or(checkText("order_no", r.OrderNo, 1, 64), checkAmount(r.Amount), checkText("description", r.Description, 1, 127), checkText("payer", r.Payer, 0, 128)); err != nil {
		return err
	}
	if err := books.CheckCurrency(r.Currency); err != nil {
		return invalid("currency", "%v", err)
	}
	if r.ClientIP != "" {
		address, err := netip.ParseAddr(r.ClientIP)
		if err != nil {
			return invalid("client_ip", "it must be an IPv4 or IPv6 address without a port")
		}
		r.ClientIP = address.Unmap().WithZone("").String()
	}
	r.Payer = cmp.Or(r.Payer, r.TopUp)
	switch {
	case r.Method == books.Balance:
		return invalid("method", "it must be card, wechat or alipay; a merchant's signature cannot debit a buyer, so the checkout sends balance payments to the private address")
	case !isMethod(r.Method):
		return invalid("method", "it must be card, wechat or alipay")
	case r.Method == channel.Card && !cardTokenPattern.MatchString(r.CardToken):
		return invalid("card_token", "it must be a network token of 12 to 19 digits")
	case r.Method != channel.Card && (r.CardToken != "" || r.ManualCapture):
		return invalid("method", "card_token and manual_capture apply only to the method card")
	case r.ExpiresIn < minExpiry || r.ExpiresIn > maxExpiry:
		return invalid("expires_in", "it must be %d to %d seconds", minExpiry, maxExpiry)
	case !countryPattern.MatchString(r.Country):
		return invalid("country", "it must be a two-letter ISO 3166 code")
	}
	return nil
}

func checkText(field, text string, minBytes, maxBytes int) error {
	if len(text) < minBytes || len(text) > maxBytes || strings.ContainsFunc(text, unicode.IsControl) {
		return invalid(field, "it must have %d to %d bytes and no control characters", minBytes, maxBytes)
	}
	return nil
}

func checkAmount(amount int64) error {
	if amount < 1 || amount > books.MaxAmount {
		return invalid("amount", "it must be 1 to %d minor units", int64(books.MaxAmount))
	}
	return nil
}
