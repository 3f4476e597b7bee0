package messages

import (
	"context"
	"fmt"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
)

// outgoing is a Message as it is sent. Its other fields follow from the payment and never change, so no batch stores them.
type outgoing struct {
	Message
	// SettlementCurrency is the currency of Fee and Gross. Gross is a payment's amount in it.
	SettlementCurrency string `json:"settlement_currency,omitempty"`
	Gross              int64  `json:"gross,omitempty"`
}

// withTerms adds the settlement terms to a batch's messages.
func (s *Sender) withTerms(ctx context.Context, batch []Message) ([]outgoing, error) {
	var ids []string
	for _, m := range batch {
		if m.Type == TypePaid && m.Method != accounting.Balance {
			ids = append(ids, m.Payment)
		}
	}
	terms, err := s.Terms(ctx, ids)
	if err != nil {
		return nil, fmt.Errorf("read the terms of %d payments: %w", len(ids), err)
	}
	all := make([]outgoing, len(batch))
	for i, m := range batch {
		switch all[i].Message = m; {
		case m.Type == TypePaid && m.Method != accounting.Balance:
			all[i].SettlementCurrency, all[i].Gross = terms[m.Payment].Currency, terms[m.Payment].Gross
		case m.Type == TypePaid:
			all[i].SettlementCurrency, all[i].Gross = m.Currency, m.Amount
		case m.Fee != 0: // The refund of a duplicate balance payment.
			all[i].SettlementCurrency = m.Currency
		}
	}
	return all, nil
}
