package shop

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"strconv"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/internal/slottag"
	"github.com/lockstep-tx/lockstep/participants/payment"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// Everything in this file is part of the stored format. A change would turn retries into new transactions.

// The kinds of account.
const (
	kindBuyer    = "buyer"
	kindMerchant = "merchant"
	kindArticle  = "article"
	kindOrder    = "order"
	kindKey      = "key"
	kindDeposit  = "deposit"
	kindUses     = "uses"
)

const (
	paymentPrefix = "pay_"
	orderPrefix   = "ord_"
)

// accountID names an account that lives in the slot of owner. ref distinguishes the owner's accounts of one kind.
func accountID(kind, ref, owner string) string {
	if ref != "" {
		kind += "/" + ref
	}
	if strings.ContainsAny(owner, "{}") {
		return kind + "=" + owner // It has a hash tag of its own.
	}
	return kind + ":{" + owner + "}"
}

// splitID reverses accountID.
func splitID(id string) (kind, ref, owner string) {
	i := strings.IndexAny(id, ":=")
	if i < 0 {
		return "", "", id
	}
	kind, ref, _ = strings.Cut(id[:i], "/")
	if owner = id[i+1:]; id[i] == ':' {
		owner = strings.Trim(owner, "{}")
	}
	return kind, ref, owner
}

// orderID names an order's account. Its ref is the hash in the API's payment and order ids.
func orderID(merchant, orderNo string) string {
	return accountID(kindOrder, strings.TrimPrefix(payment.PaymentID(merchant, orderNo), paymentPrefix), merchant)
}

// keyID names the account of an idempotency key that is used on an order. It returns "" for no key.
func keyID(order, key string) string {
	if key == "" {
		return ""
	}
	_, _, merchant := splitID(order)
	return accountID(kindKey, digest(key), merchant)
}

// gid identifies one attempt of an operation, in its payer's slot. Users' ids are not always valid in a gid.
func (op operation) gid(participant string, attempt int) string {
	return "{" + slottag.Of(slot.Of(op.payer())) + "}" + participant + "-" + digest(op) + "-" + strconv.Itoa(attempt)
}

func digest(v any) string {
	sum := sha256.Sum256(encode(v))
	return hex.EncodeToString(sum[:16])
}

// encode marshals this package's types, which contain only strings, integers and booleans.
func encode(v any) []byte {
	raw, err := json.Marshal(v)
	if err != nil {
		panic(err)
	}
	return raw
}
