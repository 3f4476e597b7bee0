package messages

import (
	"context"
	"fmt"
	"slices"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/settings"
)

// withTerms adds the settlement terms to a batch's messages. They follow from the payment and never change, so no batch stores them.
func (s *Sender) withTerms(ctx context.Context, batch []Message) ([]Message, error) {
	var ids []string
	for _, m := range batch {
		if settings.IsMethod(m.Method) {
			ids = append(ids, m.Payment)
		}
	}
	terms, err := s.Terms(ctx, ids)
	if err != nil {
		return nil, fmt.Errorf("read the terms of %d payments: %w", len(ids), err)
	}
	all := slices.Clone(batch)
	for i, m := range batch {
		switch own, isKnown := terms[m.ID]; {
		case m.Method == accounting.Balance:
			all[i].SettlementCurrency, all[i].Gross = m.Currency, m.Amount
		case isKnown:
			all[i].SettlementCurrency, all[i].Gross = own.Currency, own.Gross
		case settings.IsMethod(m.Method):
			return nil, fmt.Errorf("posting %s has not reached this region yet", m.ID)
		}
	}
	return all, nil
}
