package accounting

import "time"

// Author says who has taken a step, why and when.
type Author struct {
	By     string    `json:"by"`
	Reason string    `json:"reason,omitempty"`
	At     time.Time `json:"at"`
}

// Action is a record of the audit trail.
type Action struct {
	ID   string `json:"id"`
	Type string `json:"type"`
	Author
	// Merchant is the merchant's id in signed requests. MerchantName is its own id if that differs; only lists have it.
	Merchant     string `json:"merchant,omitempty"`
	MerchantName string `json:"merchant_name,omitempty"`
	Buyer        string `json:"buyer,omitempty"`
	Payment      string `json:"payment,omitempty"`
	Number       string `json:"number,omitempty"`
	Amount       int64  `json:"amount,omitempty"`
	Currency     string `json:"currency,omitempty"`
	// Old and New have the values that the action has changed.
	Old Values `json:"old,omitempty"`
	New Values `json:"new,omitempty"`
	// Outcome is set only if the record and its change are separate transactions.
	Outcome string `json:"outcome,omitempty"`
}

// Values are JSON values by name.
type Values map[string]any
