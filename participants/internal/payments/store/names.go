package store

import (
	"crypto/sha256"
	"encoding/hex"
	"strconv"
)

// Everything in this file is part of the stored format. All of a merchant's accounts share the slot of its id.

// The kinds of account.
const (
	KindSettings   = "settings"
	KindMerchant   = "merchant"
	KindPayment    = "payment"
	KindHistory    = "history"
	KindBook       = "book"
	KindSettlement = "settlement"

	// These exist from data format 2 on.
	KindJoining  = "joining"
	KindBatch    = "batch"
	KindDelivery = "delivery"
	KindAdoption = "adoption"
	KindDay      = "day"
	KindCase     = "case"

	// KindCause has the causes of another document's abandoned notices. Older releases ignore it.
	KindCause = "cause"
	// KindAudit is a record of the audit trail, and KindPast a replaced version of settings. Older releases ignore both.
	KindAudit = "audit"
	KindPast  = "past"
	// KindAdjustment exists from the balances' data format 6 on.
	KindAdjustment = "adjustment"
	// KindRefundLimit is a merchant's refund limit, and KindBank a statement of the bank or a part of one. Older releases ignore both.
	KindRefundLimit = "refund-limit"
	KindBank        = "bank-statement"
	// KindClosing has an ended day's zone and totals. Older releases ignore it.
	KindClosing = "closing"
	// KindTransferKey has the number of the transfer for which an idempotency key was used. Older releases ignore it.
	KindTransferKey = "transfer-key"
)

// SettingsAccount has the settings of the whole deployment.
var SettingsAccount = ID(KindSettings, "all", "settings")

// MerchantAccount has a merchant's settings.
func MerchantAccount(merchant string) string { return ID(KindMerchant, "", merchant) }

// BookAccount has a merchant's counters.
func BookAccount(merchant string) string { return ID(KindBook, "", merchant) }

// SharedAccount names a document of the whole deployment.
func SharedAccount(kind, name string) string { return ID(kind, name, "settings") }

// BatchAccount has a merchant's batch. The first is number 1.
func BatchAccount(merchant string, n int64) string {
	return ID(KindBatch, strconv.FormatInt(n, 10), merchant)
}

// SettlementAccount has a merchant's settlement of one cycle.
func SettlementAccount(merchant, cycle string) string {
	return ID(KindSettlement, cycle, merchant)
}

// Hash returns 25 hexadecimal digits. scope contains no colon.
func Hash(scope, value string) string {
	sum := sha256.Sum256([]byte(scope + ":" + value))
	return hex.EncodeToString(sum[:])[:25]
}
