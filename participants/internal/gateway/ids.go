package gateway

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"regexp"
	"strconv"

	"github.com/lockstep-tx/lockstep/participants/internal/gateway/store"
	"github.com/lockstep-tx/lockstep/participants/internal/slottag"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// Everything in this file is part of the stored format. All of a merchant's accounts share the slot of its id.

// The kinds of account.
const (
	kindSettings   = "settings"
	kindMerchant   = "merchant"
	kindPayment    = "payment"
	kindHistory    = "history"
	kindBook       = "book"
	kindSettlement = "settlement"

	// These exist from data format 2 on.
	kindJoining  = "joining"
	kindBatch    = "batch"
	kindDelivery = "delivery"
	kindAdoption = "adoption"
	kindDay      = "day"
	kindCase     = "case"
)

var settingsAccount = store.ID(kindSettings, "all", "settings")

func merchantAccount(merchant string) string { return store.ID(kindMerchant, "", merchant) }
func bookAccount(merchant string) string     { return store.ID(kindBook, "", merchant) }

// sharedAccount names a document of the whole deployment.
func sharedAccount(kind, name string) string { return store.ID(kind, name, "settings") }

func batchAccount(merchant string, n int64) string {
	return store.ID(kindBatch, strconv.FormatInt(n, 10), merchant)
}

// merchantID returns the id under which a merchant of the balance API is kept here. That API allows more characters,
// so some get a substitute in the same slot.
func merchantID(name string) string {
	if merchantPattern.MatchString(name) {
		return name
	}
	prefix, want := "m-"+hash("merchant", name)+"-", slot.Of(name)
	for n := 0; ; n++ {
		if id := prefix + strconv.Itoa(n); slot.Of(id) == want {
			return id
		}
	}
}

func settlementAccount(merchant, cycle string) string {
	return store.ID(kindSettlement, cycle, merchant)
}

func historyAccount(merchant, subject, value string) string {
	return store.ID(kindHistory, hash(subject, value), merchant)
}

// paymentID starts with the merchant's slot, so that a channel's callback can find the payment from its id alone.
func paymentID(merchant, orderNo string) string {
	return fmt.Sprintf("%03x%s", slot.Of(merchant), hash(merchant, orderNo))
}

var (
	paymentIDPattern = regexp.MustCompile(`^[0-3][0-9a-f]{27}$`)
	// orderIDPattern matches what a channel knows as the order number: a payment id and an attempt.
	orderIDPattern = regexp.MustCompile(`^([0-3][0-9a-f]{27})p[1-9]$`)
	// statementIDPattern also matches a refund number.
	statementIDPattern = regexp.MustCompile(`^([0-3][0-9a-f]{27})[pr][0-9]+$`)
	merchantPattern    = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9_-]{0,47}$`)
)

// paymentAccount returns "" for a malformed id.
func paymentAccount(id string) string {
	n, err := strconv.ParseInt(id[:min(3, len(id))], 16, 0)
	if err != nil || !paymentIDPattern.MatchString(id) {
		return ""
	}
	return store.ID(kindPayment, id, slottag.Of(int(n)))
}

// hash returns 25 hexadecimal digits. scope contains no colon.
func hash(scope, value string) string {
	sum := sha256.Sum256([]byte(scope + ":" + value))
	return hex.EncodeToString(sum[:])[:25]
}
