package balance

import (
	"context"
	"fmt"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/core"
)

const undebitedPage = 500

// undebited describes the first paid orders whose debit this region has not posted. It reads every order.
func (s *Service) undebited(ctx context.Context) (faults []string, _ error) {
	err := s.eachDatabase(func(database *Service) error {
		for after, n := "", undebitedPage; n == undebitedPage && len(faults) < maxFaultyAccounts; {
			var charges core.Events
			var questions []string
			n = 0
			if err := database.scan(ctx, "kind = ? AND id > ? ORDER BY id LIMIT ?", []any{core.KindOrder, after, undebitedPage}, func(id string, order core.Account) {
				after, n = id, n+1
				for _, e := range order.Events.Where(func(e core.Event) bool { return e.Pay != nil && !e.Imported }) {
					charges, questions = append(charges, e), append(questions, e.PostedQuestion())
				}
			}); err != nil {
				return err
			}
			posted := map[string]any{}
			if _, err := s.answerPosted(ctx, questions, posted); err != nil {
				return err
			}
			for _, e := range charges.Where(func(e core.Event) bool { return posted[e.PostedQuestion()] != true }) {
				_, ref, _ := core.SplitID(e.Account)
				faults = append(faults, fmt.Sprintf("%s is paid, but its debit of %s from buyer %s is not posted in this region. Wait if replication is behind. "+
					"Otherwise run lockstep region recover, or replay transaction %s of account %s",
					core.PaymentPrefix+ref, amountText(e.Pay.Amount, e.Pay.Currency), e.Pay.Buyer, e.Gid, e.Account))
			}
		}
		return nil
	})
	return faults, err
}
