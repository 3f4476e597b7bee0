package core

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
	KindBuyer    = "buyer"
	KindMerchant = "merchant"
	KindArticle  = "article"
	KindOrder    = "order"
	KindKey      = "key"
	KindDeposit  = "deposit"
	KindUses     = "uses"

	KindWithdrawal = "withdrawal"
)

const (
	PaymentPrefix = "pay_"
	OrderPrefix   = "ord_"
)

// AccountID names an account that lives in the slot of owner. ref distinguishes the owner's accounts of one kind.
func AccountID(kind, ref, owner string) string {
	if ref != "" {
		kind += "/" + ref
	}
	if strings.ContainsAny(owner, "{}") {
		return kind + "=" + owner // It has a hash tag of its own.
	}
	return kind + ":{" + owner + "}"
}

// SplitID reverses AccountID.
func SplitID(id string) (kind, ref, owner string) {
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

// OrderID names an order's account. Its ref is the hash in the API's payment and order ids.
func OrderID(merchant, orderNo string) string {
	return AccountID(KindOrder, strings.TrimPrefix(payment.PaymentID(merchant, orderNo), PaymentPrefix), merchant)
}

// ReservationAccount names the order of a reservation's id.
func ReservationAccount(merchant, id string) string {
	return AccountID(KindOrder, strings.TrimPrefix(id, OrderPrefix), merchant)
}

// KeyID names the account of an idempotency key that is used on an order. It returns "" for no key.
func KeyID(order, key string) string {
	if key == "" {
		return ""
	}
	_, _, merchant := SplitID(order)
	return AccountID(KindKey, Digest(key), merchant)
}

// GidOf identifies one attempt of an operation, in its payer's slot. Users' ids are not always valid in a gid.
func (op Operation) GidOf(participant string, attempt int) string {
	return "{" + slottag.Of(slot.Of(op.Payer())) + "}" + participant + "-" + Digest(op) + "-" + strconv.Itoa(attempt)
}

// isSameOperation reports whether two results of GidOf differ at most in their attempts.
func isSameOperation(gid, other string) bool {
	i, j := strings.LastIndexByte(gid, '-'), strings.LastIndexByte(other, '-')
	return i > 0 && j > 0 && gid[:i] == other[:j]
}

// withAttempt returns another attempt of a result of GidOf.
func withAttempt(gid string, attempt int) string {
	return gid[:strings.LastIndexByte(gid, '-')+1] + strconv.Itoa(attempt)
}

// attemptOf returns the attempt in a result of GidOf.
func attemptOf(gid string) (attempt int) {
	for _, digit := range gid[strings.LastIndexByte(gid, '-')+1:] {
		attempt = 10*attempt + int(digit-'0')
	}
	return attempt
}

// Digest returns 32 hexadecimal digits that identify a value's JSON.
func Digest(v any) string {
	sum := sha256.Sum256(Encode(v))
	return hex.EncodeToString(sum[:16])
}

// Encode marshals this package's types, which contain only strings, integers and booleans.
func Encode(v any) []byte {
	raw, err := json.Marshal(v)
	if err != nil {
		panic(err)
	}
	return raw
}
