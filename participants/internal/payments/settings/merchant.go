package settings

import (
	"crypto"
	"crypto/rsa"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/internal/channel"
	"github.com/lockstep-tx/lockstep/participants/internal/jsonapi"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/problem"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/signing"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
	"github.com/lockstep-tx/lockstep/participants/money"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// Merchant is one merchant's settings.
type Merchant struct {
	versioned
	PublicKeys []string `json:"public_keys"`
	// Currency is the settlement currency.
	Currency   string                            `json:"currency"`
	Fee        accounting.Price                  `json:"fee"`
	MethodFees map[channel.Kind]accounting.Price `json:"method_fees,omitempty"`
	NotifyURL  string                            `json:"notify_url,omitempty"`
	// Disabled refuses new payments. Queries and refunds still work.
	Disabled bool `json:"disabled,omitempty"`
	// TopUps lets the merchant's channel payments credit buyers' balances.
	TopUps    bool       `json:"top_ups,omitempty"`
	RateLimit *RateLimit `json:"rate_limit,omitempty"`
	// Alias is set by the service if the merchant's id in the balance API is not valid here.
	Alias *alias `json:"alias,omitempty"`

	keys []crypto.PublicKey
}

// RateLimit bounds a merchant's requests at each process.
type RateLimit struct {
	PerSecond int `json:"per_second"`
	// Burst defaults to PerSecond.
	Burst int `json:"burst,omitempty"`
}

const maxRate = 1_000_000

type alias struct {
	Balance string `json:"balance_api"`
	Public  string `json:"public_api"`
}

// AliasOf returns nil for a name that is its own MerchantID.
func AliasOf(name string) *alias {
	if id := MerchantID(name); id != name {
		return &alias{name, id}
	}
	return nil
}

// MaxMerchantKeys bounds PublicKeys.
const MaxMerchantKeys = 4

// ParseMerchant decodes and validates a merchant's settings.
func ParseMerchant(text string) (*Merchant, error) {
	m, err := jsonapi.Decode[Merchant](strings.NewReader(text))
	if err != nil {
		return nil, err
	}
	if len(m.PublicKeys) > MaxMerchantKeys {
		return nil, problem.Invalid("public_keys", "it must have 1 to %d keys", MaxMerchantKeys)
	}
	for i, text := range m.PublicKeys {
		key, err := signing.ParsePublicKey(text)
		if m.keys = append(m.keys, key); err != nil {
			return nil, problem.Invalid("public_keys", "key %d: %v", i+1, err)
		}
	}
	if err := accounting.CheckCurrency(m.Currency); err != nil {
		return nil, problem.Invalid("currency", "%v", err)
	}
	if err := m.Fee.Check(m.Currency); err != nil {
		return nil, problem.Invalid("fee", "%v", err)
	}
	for method, fee := range m.MethodFees {
		if !IsMethod(method) && method != accounting.Balance {
			return nil, problem.Invalid("method_fees", "%.20q is not card, wechat or alipay, or balance", method)
		}
		if err := fee.Check(m.Currency); err != nil {
			return nil, problem.Invalid("method_fees."+string(method), "%v", err)
		}
	}
	if l := m.RateLimit; l != nil && (l.PerSecond < 1 || l.Burst < 0 || max(l.PerSecond, l.Burst) > maxRate) {
		return nil, problem.Invalid("rate_limit", "per_second and the optional burst must be 1 to %d; omit rate_limit for no limit", maxRate)
	}
	if err := signing.CheckURL(m.NotifyURL); err != nil && m.NotifyURL != "" {
		return nil, problem.Invalid("notify_url", "%v", err)
	}
	return &m, nil
}

// FeeOf returns the fee of a method.
func (m *Merchant) FeeOf(method channel.Kind) accounting.Price {
	if fee, special := m.MethodFees[method]; special {
		return fee
	}
	return m.Fee
}

// IsMethod reports whether a channel can have the kind.
func IsMethod(k channel.Kind) bool {
	return k == channel.Card || k == channel.WeChat || k == channel.Alipay
}

// BalanceID returns the merchant's id in the balance API. m may be nil.
func (m *Merchant) BalanceID(id string) string {
	if m != nil && m.Alias != nil {
		return m.Alias.Balance
	}
	return id
}

// MerchantID returns the id under which a merchant of the balance API is kept here. That API allows more characters,
// so some get a substitute in the same slot.
func MerchantID(name string) string {
	if MerchantPattern.MatchString(name) {
		return name
	}
	if name == accounting.PlatformName {
		return accounting.PlatformID
	}
	prefix, want := "m-"+store.Hash("merchant", name)+"-", slot.Of(name)
	for n := 0; ; n++ {
		if id := prefix + strconv.Itoa(n); slot.Of(id) == want {
			return id
		}
	}
}

var aliasPattern = regexp.MustCompile(`^m-[0-9a-f]{25}-[0-9]+$`)

// IsAlias reports whether a name has the form of such a substitute. No merchant may take it as its own.
func IsAlias(name string) bool { return aliasPattern.MatchString(name) }

// MerchantPattern matches a merchant's id in signed requests.
var MerchantPattern = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9_-]{0,47}$`)

// Keys returns the parsed PublicKeys.
func (m *Merchant) Keys() []crypto.PublicKey { return m.keys }

// HasRSAKey reports whether one of PublicKeys is an RSA key.
func (m *Merchant) HasRSAKey() bool {
	return slices.ContainsFunc(m.keys, func(key crypto.PublicKey) bool {
		_, isRSA := key.(*rsa.PublicKey)
		return isRSA
	})
}

// DefaultMerchant returns the first version of a merchant without fees or keys. name is its id in the balance API.
func DefaultMerchant(name, currency string) *Merchant {
	if accounting.CheckCurrency(currency) != nil { // Balance payments are settled in their own currency anyway.
		currency = money.DefaultCurrency
	}
	return &Merchant{versioned: versioned{Version: 1}, PublicKeys: []string{}, Currency: currency, Alias: AliasOf(name)}
}
