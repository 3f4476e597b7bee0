package gateway

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/channel"
	"github.com/lockstep-tx/lockstep/participants/internal/gateway/books"
	"github.com/lockstep-tx/lockstep/participants/internal/gateway/rules"
	"github.com/lockstep-tx/lockstep/participants/internal/gateway/store"
	"github.com/lockstep-tx/lockstep/participants/internal/shop"
)

// create stores a new payment with its risk verdict and terms, or returns the order's existing payment.
// It commits the velocity histories in the same transaction, so concurrent payments cannot pass a limit together.
func (s *Service) create(ctx context.Context, from caller, in paymentRequest) (p *payment, err error) {
	if err := in.normalize(); err != nil {
		return nil, err
	}
	id := paymentID(from.id, in.OrderNo)
	ids := []string{paymentAccount(id), historyAccount(from.id, "payer", in.Payer), historyAccount(from.id, "card", in.CardToken)}
	var score *float64
	err = retry(ctx, func() error {
		accounts, err := s.store.Read(ctx, ids...)
		if err != nil {
			return err
		}
		if p, err = decode[*payment](accounts[0]); err != nil {
			return err
		} else if p != nil && p.Request != in {
			return conflict("duplicate_order", "order_no", "the order number belongs to payment %s, which was requested with another body", id)
		} else if p != nil {
			return nil
		}
		c, err := s.currentSettings(ctx)
		if err != nil {
			return err
		}
		if p, err = s.draft(c, from, id, in); err != nil {
			return err
		}
		if err := s.checkTopUp(ctx, from, p); err != nil {
			return err
		}
		if c.Scoring != nil && score == nil {
			if score, err = s.score(ctx, c.Scoring, p); err != nil {
				return err
			}
		}
		changes, histories, err := s.addToHistories(ctx, c, p, ids[1:], accounts[1:])
		if err != nil {
			return err
		}
		if err := p.assess(c, score, histories[0], histories[1]); err != nil {
			return err
		}
		s.chooseFirst(c, p)
		created := s.write(ids[0], accounts[0], p)
		if err := s.commitPayment(ctx, shop.Stake{}, p, append(changes, created)); err != nil {
			p.unchoose()
			return err
		}
		p.written = *created.Write
		return nil
	})
	return p, err
}

// addToHistories adds a new payment to the histories of its payer and its card.
func (s *Service) addToHistories(ctx context.Context, c *settings, p *payment, ids []string, stored []store.Account) (changes []store.Change, histories [2]rules.History, err error) {
	in := p.Request
	for i, subject := range []string{in.Payer, in.CardToken} {
		if histories[i], err = decode[rules.History](stored[i]); err != nil {
			return nil, histories, err
		}
		if i == 0 && subject != "" && p.Claimant != "" { // The stored history ends where the services were joined.
			shared, err := countPayer(ctx, c, p, hash("use", string(encode(in))), s.Balances.Uses(p.Claimant, subject))
			if err != nil {
				return nil, histories, err
			}
			histories[i] = append(histories[i], shared...)
			continue
		}
		histories[i] = histories[i].With(p.Created, in.Amount, in.Currency)
		if subject != "" && (p.Claimant == "" || c.Mentions("card_count_", "card_amount_")) {
			changes = append(changes, s.write(ids[i], stored[i], histories[i]))
		}
	}
	return changes, histories, nil
}

// draft returns a payment with its terms and possible channels.
func (s *Service) draft(c *settings, from caller, id string, in paymentRequest) (_ *payment, err error) {
	if from.Disabled {
		return nil, refused("merchant_disabled", "", "the merchant may not create payments")
	}
	now := s.clock()
	p := &payment{ID: id, Merchant: from.id, Request: in, Created: now, Expires: now.Add(time.Duration(in.ExpiresIn) * time.Second), Capture: !in.ManualCapture}
	if in.Method != channel.Card {
		p.Expires = earliest(p.Expires, now.Add(channel.CodeLifetime))
	}
	p.Channels = slices.DeleteFunc(slices.Sorted(maps.Keys(c.Channels)), func(name string) bool { return !s.serves(c, name, in) })
	if len(p.Channels) == 0 {
		return nil, refused("no_channel", "method", "no enabled channel takes %s payments in %s", in.Method, in.Currency)
	}
	if s.joining.Load() != nil {
		p.Claimant = from.balanceID(from.id)
	}
	if in.TopUp != "" {
		p.Terms = books.AtPar(in.Amount, in.Currency, books.Price{})
		return p, nil
	}
	if p.Terms, err = books.Quote(in.Amount, in.Currency, from.Currency, c.Rates, from.fee(in.Method)); err != nil {
		return nil, refused("no_rate", "currency", "%v", err)
	}
	return p, nil
}

func (p *payment) facts(score *float64, payer, card rules.History) rules.Facts {
	in := p.Request
	facts := rules.Facts{
		Merchant: cmp.Or(p.Claimant, p.Merchant), Method: string(in.Method), Amount: in.Amount, Currency: in.Currency, Payer: in.Payer, Card: in.CardToken,
		Country: in.Country, IP: in.ClientIP, Now: p.Created, PayerHistory: payer, CardHistory: card,
	}
	if score != nil {
		facts.Score = *score
	}
	return facts
}

// assess applies the risk rules and the routes.
func (p *payment) assess(c *settings, score *float64, payer, card rules.History) error {
	in, facts := p.Request, p.facts(score, payer, card)
	switch p.Risk = (risk{Verdict: c.rules.Assess(facts), SettingsVersion: c.Version, Score: score}); p.Risk.Action {
	case rules.Deny:
		p.finish(denied, reasonRisk, p.Created)
		return nil
	case rules.Challenge:
		p.Risk.Challenge = challengeOpen
	}
	route, err := c.rules.Route(facts)
	if err != nil {
		return refused("no_channel", "", "%v", err)
	}
	if p.Route = route.Name; route.Name != "" {
		p.Channels = slices.DeleteFunc(p.Channels, func(name string) bool { return !slices.Contains(route.Channels, name) })
	}
	if len(p.Channels) == 0 {
		return refused("no_channel", "", "route %q has no enabled channel for %s payments in %s", route.Name, in.Method, in.Currency)
	}
	return nil
}
