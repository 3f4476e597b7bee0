package gateway

import (
	"fmt"
	"regexp"
	"strconv"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
	"github.com/lockstep-tx/lockstep/participants/internal/slottag"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// Everything in this file is part of the stored format.

// PaymentID starts with the merchant's slot, so that a channel's callback can find the payment from its id alone.
func PaymentID(merchant, orderNo string) string {
	return fmt.Sprintf("%03x%s", slot.Of(merchant), store.Hash(merchant, orderNo))
}

var (
	paymentIDPattern = regexp.MustCompile(`^[0-3][0-9a-f]{27}$`)
	// orderIDPattern matches what a channel knows as the order number: a payment id and an attempt.
	orderIDPattern = regexp.MustCompile(`^([0-3][0-9a-f]{27})p[1-9]$`)
	// StatementIDPattern also matches a refund number.
	StatementIDPattern = regexp.MustCompile(`^([0-3][0-9a-f]{27})[pr][0-9]+$`)
)

// PaymentAccount returns "" for a malformed id.
func PaymentAccount(id string) string {
	n, err := strconv.ParseInt(id[:min(3, len(id))], 16, 0)
	if err != nil || !paymentIDPattern.MatchString(id) {
		return ""
	}
	return store.ID(store.KindPayment, id, slottag.Of(int(n)))
}

func historyAccount(merchant, subject, value string) string {
	return store.ID(store.KindHistory, store.Hash(subject, value), merchant)
}
