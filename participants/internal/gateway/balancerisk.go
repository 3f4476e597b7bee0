package gateway

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/gateway/books"
	"github.com/lockstep-tx/lockstep/participants/internal/gateway/rules"
	"github.com/lockstep-tx/lockstep/participants/internal/shop"
	api "github.com/lockstep-tx/lockstep/participants/payment"
)

// screen implements shop.Service.Screen. It commits nothing globally, so balance payments continue while the arbiter is down.
func (s *Service) screen(ctx context.Context, in api.Request, id string, uses shop.Uses) (refusal string, _ error) {
	if j, err := s.joined(ctx); j == nil {
		return "", err
	} else if s.now().UnixMilli() < j.BookFromMS { // The payment would count as earlier income.
		return "", errors.New("this process's clock is behind the time at which the services were joined")
	}
	c, err := s.currentSettings(ctx)
	if err != nil {
		return "", err
	}
	merchant := merchantID(in.Merchant)
	switch m, err := s.merchants.get(ctx, s, merchantAccount(merchant)); {
	case err != nil:
		return "", err
	case m != nil && m.Disabled:
		return "merchant_disabled", nil
	case len(c.Risk) == 0:
		return "", nil
	}
	known := cmp.Or(in.Risk, &api.Risk{})
	p := &payment{ID: api.PaymentID(in.Merchant, in.OrderNo), Merchant: merchant, Claimant: in.Merchant, Created: s.clock(), Request: paymentRequest{
		OrderNo: in.OrderNo, Method: books.Balance, Amount: in.Amount, Currency: in.Currency, Payer: in.Buyer, Country: known.Country, ClientIP: known.ClientIP,
	}}
	var score *float64
	if c.Scoring != nil {
		if score, err = s.score(ctx, c.Scoring, p); err != nil {
			return "", err
		}
	}
	history, err := countPayer(ctx, c, p, id, uses)
	if err != nil {
		return "", err
	}
	verdict := c.rules.Assess(p.facts(score, history, nil))
	if verdict.Action == rules.Allow || verdict.Action == rules.Challenge && known.ChallengePassed {
		return "", nil
	}
	s.Log.Info("a risk rule stopped a balance payment", "payment", p.ID, "rule", verdict.Rule, "action", verdict.Action, "error", verdict.Error)
	if verdict.Action == rules.Challenge {
		return "risk_challenge", nil
	}
	return "risk_denied", nil
}

// countPayer adds a payment to the history that all methods share, and returns that history up to the payment.
// A repeat with the same id counts once. Nothing is counted while no rule reads the history.
func countPayer(ctx context.Context, c *settings, p *payment, id string, uses shop.Uses) (history rules.History, _ error) {
	if !c.Mentions("payer_count_", "payer_amount_") {
		return nil, nil
	}
	id = id[:16]
	err := uses.Update(ctx, func(stored string) (string, error) {
		history = nil
		if err := json.Unmarshal([]byte(cmp.Or(stored, "[]")), &history); err != nil {
			return "", fmt.Errorf("decode a payer's history: %w", err)
		}
		// A late repeat counts again, because its first entry has left the shortest window.
		recent := p.Created.Add(-time.Minute).UnixMilli()
		if i := slices.IndexFunc(history, func(u rules.Use) bool { return u.ID == id && u.AtMS >= recent }); i >= 0 {
			history = history[:i+1]
			return stored, nil
		}
		history = history.With(p.Created, p.Request.Amount, p.Request.Currency)
		history[len(history)-1].ID = id
		return string(encode(history)), nil
	})
	return history, err
}
