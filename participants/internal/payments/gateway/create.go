package gateway

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/channel"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/core"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/problem"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/risk"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/settings"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
)

// create stores a new payment with its risk verdict and terms, or returns the order's existing payment.
// It commits the velocity histories in the same transaction, so concurrent payments cannot pass a limit together.
func (s *Service) create(ctx context.Context, from Caller, in paymentRequest) (p *Payment, err error) {
	if err := in.normalize(); err != nil {
		return nil, err
	}
	id := PaymentID(from.ID, in.OrderNo)
	if in.OpenID != "" {
		if err := s.Balances.RequireAudited(ctx, "openid"); err != nil {
			return nil, err
		}
	}
	card, err := s.protectCard(ctx, from.ID, id, in.CardToken)
	if err != nil {
		return nil, err
	}
	ids := []string{PaymentAccount(id), historyAccount(from.ID, "payer", in.Payer), card.history, store.MerchantAccount(from.ID)}
	var score *float64
	err = store.Retry(ctx, func() error {
		accounts, err := s.Store.Read(ctx, ids...)
		if err != nil {
			return err
		}
		if p, err = decodePayment(accounts[0]); err != nil {
			return err
		} else if p != nil {
			return s.checkRepeat(p, in)
		}
		c, err := s.Settings.Current(ctx)
		if err != nil {
			return err
		}
		if from.Merchant, err = s.Settings.MerchantIn(from.ID, accounts[3]); err != nil { // This region's replica may have an earlier fee.
			return err
		}
		if p, err = s.draft(c, from, id, in); err != nil {
			return err
		}
		card.storeIn(p)
		if err := s.checkStake(ctx, from, p); err != nil {
			return err
		}
		if score == nil {
			if score, err = s.Risk.Score(ctx, c.Rules(), p.forRisk()); err != nil {
				return err
			}
		}
		changes, histories, err := s.addToHistories(ctx, c, p, card, ids[1:], accounts[1:])
		if err != nil {
			return err
		}
		if err := p.assess(s.Risk, c, card.token, score, histories[0], histories[1]); err != nil {
			return err
		}
		s.chooseFirst(c, p)
		created := s.Store.Write(ids[0], accounts[0], p)
		created.Add = map[string]int64{counterFeeVersion: from.Version}
		if err := s.commitPayment(ctx, core.Stake{}, p, append(changes, created)); err != nil {
			p.unchoose()
			return err
		}
		p.written = *created.Write
		return nil
	})
	return p, err
}

// addToHistories adds a new payment to the histories of its payer and its card.
func (s *Service) addToHistories(ctx context.Context, c *settings.Settings, p *Payment, card card, ids []string, stored []store.Account) (changes []store.Change, histories [2]risk.History, err error) {
	in := p.Request
	for i, subject := range []string{in.Payer, card.token} {
		if histories[i], err = store.Decode[risk.History](stored[i]); err != nil {
			return nil, histories, err
		}
		if i == 0 && subject != "" && p.Claimant != "" { // The stored history ends where the services were joined.
			shared, err := c.Rules().CountPayer(ctx, p.forRisk(), store.Hash("use", string(store.Encode(in))), s.Balances.PayerHistory(p.Claimant, subject))
			if err != nil {
				return nil, histories, err
			}
			histories[i] = append(histories[i], shared...)
			continue
		}
		histories[i] = histories[i].With(p.Created, in.Amount, in.Currency)
		if subject != "" && (p.Claimant == "" || c.Rules().ReadsCardHistory()) {
			changes = append(changes, s.Store.Write(ids[i], stored[i], histories[i]))
		}
	}
	earlier, err := s.historyInClear(ctx, c.Rules(), p.Merchant, card)
	histories[1] = append(earlier, histories[1]...)
	return changes, histories, err
}

// draft returns a payment with its terms and possible channels.
func (s *Service) draft(c *settings.Settings, from Caller, id string, in paymentRequest) (_ *Payment, err error) {
	if from.Disabled {
		return nil, errDisabled()
	}
	now := s.Store.Clock()
	p := &Payment{ID: id, Merchant: from.ID, Request: in, Created: now, Expires: now.Add(time.Duration(in.ExpiresIn) * time.Second), Capture: !in.ManualCapture}
	if in.Method != channel.Card {
		p.Expires = store.Earliest(p.Expires, now.Add(channel.CodeLifetime))
	}
	p.Channels = slices.DeleteFunc(slices.Sorted(maps.Keys(c.Channels)), func(name string) bool { return !s.serves(c, name, in) })
	if len(p.Channels) == 0 {
		return nil, problem.Refused("no_channel", "method", "no enabled channel takes %s payments in %s", in.Method, in.Currency)
	}
	if err := s.Balances.CanClaim(); err == nil {
		p.Claimant = from.BalanceID(from.ID)
	} else if in.TopUp != "" || in.Order != "" {
		return nil, err
	}
	if in.TopUp != "" {
		p.Terms = accounting.AtPar(in.Amount, in.Currency, accounting.Price{})
		return p, nil
	}
	if p.Terms, err = accounting.Quote(in.Amount, in.Currency, from.Currency, c.Rates, from.FeeOf(in.Method)); err != nil {
		return nil, problem.Refused("no_rate", "currency", "%v", err)
	}
	return p, nil
}

func (p *Payment) forRisk() risk.Payment {
	return risk.Payment{Request: risk.Request(p.Request), ID: p.ID, Merchant: cmp.Or(p.Claimant, p.Merchant), PublicMerchant: p.Merchant, At: p.Created}
}

// assess applies the risk rules and the routes.
func (p *Payment) assess(checker risk.Checker, c *settings.Settings, cardToken string, score *float64, payer, card risk.History) error {
	in, facts := p.Request, risk.Facts{Payment: p.forRisk(), Score: score, PayerHistory: payer, CardHistory: card}
	facts.CardToken = cardToken
	verdict, route, err := checker.Decide(c.Rules(), facts)
	if err != nil {
		return err
	}
	switch p.Risk = (riskCheck{Verdict: verdict, SettingsVersion: c.Version, Score: score}); p.Risk.Action {
	case risk.Deny:
		p.finish(Denied, reasonRisk, p.Created)
		return nil
	case risk.Challenge:
		p.Risk.Challenge = challengeOpen
	}
	if p.Route = route.Name; route.Name != "" {
		p.Channels = slices.DeleteFunc(p.Channels, func(name string) bool { return !slices.Contains(route.Channels, name) })
	}
	if len(p.Channels) == 0 {
		return problem.Refused("no_channel", "", "route %q has no enabled channel for %s payments in %s", route.Name, in.Method, in.Currency)
	}
	return nil
}
