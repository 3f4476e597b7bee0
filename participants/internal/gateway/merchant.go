package gateway

import (
	"crypto/ed25519"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/internal/channel"
	"github.com/lockstep-tx/lockstep/participants/internal/gateway/books"
	"github.com/lockstep-tx/lockstep/participants/internal/gateway/signing"
	"github.com/lockstep-tx/lockstep/participants/internal/jsonapi"
)

// merchant is one merchant's settings.
type merchant struct {
	versioned
	PublicKeys []string `json:"public_keys"`
	// Currency is the settlement currency.
	Currency   string                       `json:"currency"`
	Fee        books.Price                  `json:"fee"`
	MethodFees map[channel.Kind]books.Price `json:"method_fees,omitempty"`
	NotifyURL  string                       `json:"notify_url,omitempty"`
	// Disabled refuses new payments. Queries and refunds still work.
	Disabled bool `json:"disabled,omitempty"`
	// TopUps lets the merchant's channel payments credit buyers' balances.
	TopUps bool `json:"top_ups,omitempty"`
	// Alias is set by the service if the merchant's id in the balance API is not valid here.
	Alias *alias `json:"alias,omitempty"`

	keys []ed25519.PublicKey
}

type alias struct {
	Balance string `json:"balance_api"`
	Public  string `json:"public_api"`
}

func aliasOf(name string) *alias {
	if id := merchantID(name); id != name {
		return &alias{name, id}
	}
	return nil
}

const maxMerchantKeys = 4

func parseMerchant(text string) (*merchant, error) {
	m, err := jsonapi.Decode[merchant](strings.NewReader(text))
	if err != nil {
		return nil, err
	}
	if len(m.PublicKeys) > maxMerchantKeys {
		return nil, invalid("public_keys", "it must have 1 to %d keys", maxMerchantKeys)
	}
	for i, text := range m.PublicKeys {
		key, err := signing.ParsePublicKey(text)
		if m.keys = append(m.keys, key); err != nil {
			return nil, invalid("public_keys", "key %d: %v", i+1, err)
		}
	}
	if err := books.CheckCurrency(m.Currency); err != nil {
		return nil, invalid("currency", "%v", err)
	}
	if err := m.Fee.Check(m.Currency); err != nil {
		return nil, invalid("fee", "%v", err)
	}
	for method, fee := range m.MethodFees {
		if !isMethod(method) && method != books.Balance {
			return nil, invalid("method_fees", "%.20q is not card, wechat or alipay, or balance", method)
		}
		if err := fee.Check(m.Currency); err != nil {
			return nil, invalid("method_fees."+string(method), "%v", err)
		}
	}
	if err := checkURL(m.NotifyURL); err != nil && m.NotifyURL != "" {
		return nil, invalid("notify_url", "%v", err)
	}
	return &m, nil
}

func (m *merchant) fee(method channel.Kind) books.Price {
	if fee, special := m.MethodFees[method]; special {
		return fee
	}
	return m.Fee
}

func isMethod(k channel.Kind) bool {
	return k == channel.Card || k == channel.WeChat || k == channel.Alipay
}

// balanceID returns the merchant's id in the balance API. m may be nil.
func (m *merchant) balanceID(id string) string {
	if m != nil && m.Alias != nil {
		return m.Alias.Balance
	}
	return id
}
